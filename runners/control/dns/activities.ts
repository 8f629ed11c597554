/** The control worker's steps that read and write DNS. */
import { codedActivities, withHeartbeat } from '../../../activities/coded-activity.ts';
import { readZones } from '../../../client/dns/zones.ts';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { readRecords, type RecordLedger } from '../../../client/ledger/records.ts';
import { problemCountMax } from '../../../contracts/dns/activities.ts';
import type { DnsActivities, NamedInstance } from '../../../contracts/dns/activities.ts';
import type { FailureReport } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { Ledger } from '../../../contracts/ownership.ts';
import type { OwnSite } from '../../../contracts/sites/ownership.ts';
import { nameKey } from '../../../contracts/vm-index/query.ts';
import { eachVm } from '../../../lib/repository/each-vm.ts';
import { readClusterId } from '../cluster-id.ts';
import { updateVmNames, type UpdateParts } from './name-update.ts';
import { isSameVm, nameNotFree, nameTaken, parseOwner, type OwningVm } from './owner-record.ts';
import { hasLost, isSettledHere } from './tenure.ts';
import { Zones, type ZoneSettings } from './zones.ts';

export interface DnsParts extends ZoneSettings {
  readonly ledger: Ledger & RecordLedger;
}

async function updateNames(
  parts: UpdateParts & Pick<DnsParts, 'ledger'>,
  { vms, instances = [] }: Parameters<DnsActivities['updateNames']>[0], signal: AbortSignal,
): ReturnType<DnsActivities['updateNames']> {
  const { ledger } = parts;
  const entries = await ledger.listVms({ keys: vms?.map(nameKey) ?? ['named'], form: 'summary' });
  const instanceOf = (vm: string) => instances.find((one) => one.vm === vm);
  const inClouds = entries.filter(isSettledHere).flatMap(({ vm, cloud }): NamedInstance[] =>
    (cloud && !instanceOf(vm) ? [{ vm, cloud: cloud.cloud, instance: cloud.instance }] : []));
  const due = new Set(vms ?? [
    ...(await readRecords(ledger, { of: 'dns-names' })).records.map(({ name }) => name),
    ...entries.map(({ vm }) => vm),
  ]);
  for (const { vm } of inClouds) due.delete(vm);
  const problems: FailureReport[] = [];
  const updates = eachVm([...due], (vm) => updateVmNames(parts, vm as VmName, instanceOf(vm)));
  for await (const names of updates) {
    signal.throwIfAborted();
    problems.push(...names.flatMap(({ failure }) => failure ?? []));
  }
  return { problems: problems.slice(0, problemCountMax), inClouds };
}

/** Returns the time in seconds for which a client may keep the name's old address. */
async function tryName(zones: Zones, name: string, vm: OwningVm): Promise<number> {
  const { texts, ttlSeconds, zone, access } = await zones.read(name);
  const owner = parseOwner(texts);
  if (owner !== null && !isSameVm(owner, vm)) throw nameTaken(name, vm, 'is another VM\'s');
  const isWritable = await access.check({ name, ifOwner: owner?.text ?? null });
  if (!isWritable) throw nameNotFree(name, vm);
  return Math.max(ttlSeconds, zone.ttlSeconds);
}

async function tryZones(zones: Zones): Promise<FailureReport[]> {
  const problems: FailureReport[] = [];
  for (const { zone } of zones.all) {
    await zones.read(zone).then(({ access }) => access.check())
      .catch((error: unknown) => problems.push(failureOfError(error)));
  }
  return problems;
}

export function dnsActivities(parts: DnsParts, site: OwnSite | null): DnsActivities {
  const { ledger } = parts;
  const withZones = <T>(use: (zones: Zones, signal: AbortSignal) => Promise<T>): Promise<T> =>
    withHeartbeat(async (signal) => use(new Zones(await readZones(ledger), parts, signal), signal));
  return codedActivities<DnsActivities>({
    updateNames: (input) => withZones(async (zones, signal) => updateNames({
      ledger, zones, cluster: await readClusterId(ledger),
      hasLost: (entry) => hasLost({ ...parts, site }, entry, signal),
    }, input, signal)),
    tryZones: () => withZones(tryZones),
    tryNames: ({ names, ...vm }) => withZones(async (zones) => {
      // In turn, because a drill tries all its VMs at once and each name takes a process.
      const ttls: number[] = [];
      for (const name of names) ttls.push(await tryName(zones, name, vm));
      return { ttlMs: 1_000 * Math.max(0, ...ttls) };
    }),
  });
}
