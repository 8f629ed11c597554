/** `kind: DnsZone`. The names in a zone are the `names` of VMs. */
import { z } from 'zod';
import { hidden } from '../../../contracts/api/audit.ts';
import { dnsNameField, type TsigKey } from '../../../contracts/dns/names.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { addProblem } from '../../../contracts/input/problems.ts';
import { decryptStored } from '../../../lib/codec/stored-secret.ts';
import { keyTextLengthMax, parseTsigKey } from '../../dns/tsig-key.ts';
import { readZones, serverText } from '../../dns/zones.ts';
import { addDnsZone } from '../../operations/dns.ts';
import { intervalText } from '../../parse.ts';
import {
  anyField, bodyOf, checkedBy, defineKind, documentOf, fieldDifferences, replacing, shapeOf,
} from '../kind.ts';
import { without } from '../values.ts';

const accessKeys = ['server', 'secretKey', 'hook'];

const schema = documentOf('DnsZone', dnsNameField, {
  ...shapeOf(addDnsZone.fields),
  secretKey: z.string().max(keyTextLengthMax)
    .superRefine(checkedBy((text) => text === hidden || parseTsigKey(text, 'the TSIG key')))
    .optional().describe(`The text of a TSIG key file, or ${hidden} for the stored key`),
}).superRefine((value, context) => {
  const given = accessKeys.filter((key) => key in value).join();
  if (given === 'hook' || given === 'server,secretKey') return;
  addProblem(context, ['server'], 'a zone needs either server and secretKey, or hook');
});

function keyText(encryptedKey: string, payloadKeysPath: string | null): string {
  const { name, algorithm, secret } = decryptStored(encryptedKey, payloadKeysPath, (id) =>
    new CodedError('input/invalid', `the API server lacks payload key ${id}`)) as TsigKey;
  return `key "${name}" { algorithm ${algorithm}; secret "${secret}"; };`;
}

export const dnsZoneKind = defineKind({
  kind: 'DnsZone', schema, rights: { read: 'getDns', write: 'addDnsZone' },
  changedBy: { addDnsZone: anyField, removeDnsZone: anyField },
  observe: async ({ backend }) => {
    const { payloadKeysPath } = await backend.config();
    return new Map((await readZones(await backend.ledger())).map((one) => [one.zone, { fields: {
      ...'hook' in one ? { hook: one.hook }
        : { server: serverText(one.server), secretKey: keyText(one.encryptedKey, payloadKeysPath) },
      ttl: intervalText(one.ttlSeconds * 1_000), cloudAddress: one.cloudAddress,
    } }]));
  },
  plan: ({ name: zone, value }, found) => {
    const [old, wanted] = [{ ...found?.fields }, bodyOf(value)];
    return replacing(found, fieldDifferences(addDnsZone.fields, old, wanted),
      { operation: 'addDnsZone', input: { zone, ...without(old, ...accessKeys), ...wanted } });
  },
  remove: (zone) => [{ operation: 'removeDnsZone', input: { zone } }],
});
