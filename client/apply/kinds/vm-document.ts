/** The document of a VM: its spec, its protection, and where and whether it runs. */
import { z } from 'zod';
import { hostName, names } from '../../../contracts/api/requests.ts';
import { repositoryName } from '../../../contracts/input/fields.ts';
import { addProblem } from '../../../contracts/input/problems.ts';
import { vmRequest } from '../../../contracts/input/vm-request.ts';
import { labelText } from '../../../contracts/placement/rules.ts';
import { protectionFields } from '../../../contracts/recovery/protection-input.ts';
import type { Protection } from '../../../contracts/recovery/protection.ts';
import { intervalText } from '../../parse.ts';
import { bodyOf, headOf } from '../kind.ts';
import { plain, without, type Group } from '../values.ts';
import { imageFields } from './spec-fields.ts';

const { rpo, fencing, group, applicationConsistentEvery, excludedDisks } = protectionFields;

/** Named like the flags of `protect`. */
const protection = z.strictObject({
  to: repositoryName, rpo, fencing, group, applicationConsistentEvery, excludeDisk: excludedDisks,
});

const ownFields = {
  host: hostName.optional().describe('Where it is created; it may migrate afterwards'),
  forEachHost: labelText.optional().describe('Makes NAME-HOST on each edge host with this label'),
  state: z.enum(['running', 'stopped']).optional()
    .describe('Without it, a new VM is started and an existing one is left as it is'),
  recovery: names.optional().describe('The sites of its group that may take a new VM over'),
  protection: z.union([z.literal('none'), protection],
    '"none" or a group of keys, e.g. {to: offsite, rpo: 5s}').optional(),
};

export const vmDocument = vmRequest.in.safeExtend({ ...headOf('VM'), ...imageFields, ...ownFields })
  .superRefine(({ forEachHost, host, uuid, nics = [], ...rest }, context) => {
    const isSingle = (host ?? uuid ?? rest.names) !== undefined
      || nics.some((nic) => (nic.address ?? nic.macAddress) !== undefined);
    if (forEachHost === undefined || !isSingle) return;
    addProblem(context, ['forEachHost'],
      'it makes many VMs, so leave out host, uuid, names, addresses and MAC addresses');
  });
export type VmDocument = z.infer<typeof vmDocument>;

export const specOf = (document: { readonly name?: unknown }): Group =>
  ({ name: document.name, ...without(bodyOf(document), ...Object.keys(ownFields)) });

/** As `protectVm` takes it. */
export const protectionText = (given: z.infer<typeof protection>): Group => plain(
  Object.fromEntries(Object.entries(given).map(([key, value]) => [key, value === null ? 'none'
    : typeof value === 'number' ? intervalText(value)
      : Array.isArray(value) ? [...new Set(value)].sort() : value])));

export const storedProtection = (stored: Protection): Group => protectionText({
  to: stored.repository, rpo: stored.rpoMs, fencing: stored.fencing, group: stored.group,
  applicationConsistentEvery: stored.applicationConsistentEveryMs,
  excludeDisk: stored.excludedDisks ?? [],
});
