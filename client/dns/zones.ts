/** The cluster's DNS zones in the ledger, and the schedule that repairs their names. */
import { isIPv6 } from 'node:net';
import { repairEveryMs, repairNamesType } from '../../contracts/dns/activities.ts';
import type {
  DnsServer, DnsZone, NameStatus, TsigKey, VmNames,
} from '../../contracts/dns/names.ts';
import { CodedError } from '../../contracts/failures.ts';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { isAddressOrName } from '../../contracts/input/fields.ts';
import { timing } from '../../contracts/limits.ts';
import { describeRun } from '../../contracts/run-description.ts';
import { encryptStored } from '../../lib/codec/stored-secret.ts';
import type { ClientContext } from '../context.ts';
import { readRecord, readRecords, writeRecord, type RecordLedger } from '../ledger/records.ts';
import { isTemporalError } from '../temporal/errors.ts';

export const repairScheduleId = 'novacron-repair-names';

export function readDnsServer(text: string, option: string): DnsServer {
  const [, bracketed, plain, port = '53'] = /^(?:\[(.+)\]|([^:]+))(?::(\d+))?$/.exec(text) ?? [];
  const server = { address: bracketed ?? plain ?? text, port: Number(port) };
  if (isAddressOrName(server.address) && server.port >= 1 && server.port <= 65_535) return server;
  throw new CodedError('input/invalid', `${option} takes a name or an address with an optional `
    + 'port, such as ns1.example.net, 192.0.2.53:5353 or [2001:db8::53]:53');
}

export const serverText = ({ address, port }: DnsServer): string =>
  `${isIPv6(address) ? `[${address}]` : address}:${port}`;

export const readZones = async (ledger: RecordLedger): Promise<DnsZone[]> =>
  (await readRecords<DnsZone>(ledger, { of: 'dns-zone' })).records.map(({ value }) => value);

/** Without its key. */
const viewOf = (one: DnsZone) => ({
  zone: one.zone, ttlSeconds: one.ttlSeconds, cloudAddress: one.cloudAddress,
  server: 'server' in one ? serverText(one.server) : null, hook: 'hook' in one ? one.hook : null,
});

/** Returns whether the zone existed. */
async function store(ledger: RecordLedger, name: string, value: DnsZone | null): Promise<boolean> {
  for (;;) {
    const ifVersion = (await readRecord(ledger, 'dns-zone', name))?.version ?? 0;
    const version = await writeRecord(ledger, { of: 'dns-zone', name, value, ifVersion });
    if (version !== undefined) return ifVersion > 0;
  }
}

async function scheduleRepair({ backend }: ClientContext): Promise<void> {
  await (await backend.temporal()).schedule.create({
    scheduleId: repairScheduleId, spec: { intervals: [{ every: repairEveryMs }] },
    policies: { overlap: 'SKIP', catchupWindow: repairEveryMs },
    action: {
      type: 'startWorkflow', workflowType: repairNamesType, workflowId: 'repair-names',
      taskQueue: controlTaskQueue, workflowTaskTimeout: timing.workflowTaskTimeoutMs,
      ...describeRun(repairNamesType, null),
    },
  }).catch((error: unknown) => {
    if (!isTemporalError(error, 'ScheduleAlreadyRunning')) throw error;
  });
}

interface ZoneRequest extends Pick<DnsZone, 'zone' | 'cloudAddress'> {
  /** In seconds. */
  readonly ttl: number;
  readonly server?: DnsServer;
  readonly secretKey?: TsigKey;
  readonly hook?: string;
}

async function accessOf({ backend }: ClientContext, { server, secretKey, hook }: ZoneRequest) {
  if (hook !== undefined && (server ?? secretKey) === undefined) return { hook };
  if (hook !== undefined || server === undefined || secretKey === undefined) {
    throw new CodedError('input/invalid', 'a zone needs either a server and its key, or a hook');
  }
  const { payloadKeysPath } = await backend.config();
  return { server, encryptedKey: encryptStored(secretKey, payloadKeysPath) };
}

export async function addZone(context: ClientContext, request: ZoneRequest) {
  const { zone, ttl: ttlSeconds, cloudAddress } = request;
  const value = { zone, ttlSeconds, cloudAddress, ...await accessOf(context, request) };
  await store(await context.backend.ledger(), zone, value);
  await scheduleRepair(context);
  return viewOf(value);
}

export async function removeZone(context: ClientContext, { zone }: { readonly zone: string }) {
  const ledger = await context.backend.ledger();
  const changed = await store(ledger, zone, null);
  if ((await readZones(ledger)).length > 0) return { changed };
  const { schedule } = await context.backend.temporal();
  await schedule.getHandle(repairScheduleId).delete().catch((error: unknown) => {
    if (!isTemporalError(error, 'ScheduleNotFoundError')) throw error;
  });
  // A zone that was added meanwhile has still found the schedule.
  if ((await readZones(ledger)).length > 0) await scheduleRepair(context);
  return { changed };
}

export async function listZonesAndNames({ backend }: ClientContext) {
  const ledger = await backend.ledger();
  const zones = (await readZones(ledger)).map(viewOf);
  // Without a zone, nothing keeps these records current.
  const records = zones.length === 0 ? []
    : (await readRecords<VmNames>(ledger, { of: 'dns-names' })).records;
  return {
    zones: zones.toSorted((a, b) => a.zone.localeCompare(b.zone)),
    names: records.flatMap(({ value }) => value.names)
      .map(({ held: _, ...status }): NameStatus => status)
      .toSorted((a, b) => a.name.localeCompare(b.name)),
  };
}
