/**
 * Brings the names of one VM in line with the ledger. The order makes this safe: read the owner
 * record, then confirm that the VM is ours, then write on the condition that the record is
 * unchanged. A later owner of the VM also changes the record later, so a delayed write fails.
 * See docs/models/VmDns.tla.
 */
import { isDeepStrictEqual } from 'node:util';
import { failureOfError } from '../../../client/failure-of-error.ts';
import { readRecord, writeRecord, type RecordLedger } from '../../../client/ledger/records.ts';
import type { DescribedInstance } from '../../../contracts/dns/activities.ts';
import { zoneOf, type TrackedName, type VmNames } from '../../../contracts/dns/names.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { Ledger, VmEntry } from '../../../contracts/ownership.ts';
import {
  isSameVm, mayTakeOver, nameNotFree, nameTaken, ownerText, parseOwner, type Owner,
} from './owner-record.ts';
import { addressOf, canonicalAddress, isSettledHere, winOf } from './tenure.ts';
import type { Zones } from './zones.ts';

const attemptCountMax = 3;

export interface UpdateParts {
  readonly ledger: RecordLedger & Pick<Ledger, 'readVm'>;
  readonly cluster: string;
  readonly zones: Zones;
  readonly hasLost: (entry: VmEntry) => Promise<boolean>;
}

interface Update extends UpdateParts {
  readonly vm: VmName;
  readonly known: VmNames | undefined;
  readonly instance: DescribedInstance | undefined;
}

type Found = Awaited<ReturnType<Zones['read']>> & { readonly owner: Owner | null };
/** `conflict`: the condition of the write did not hold. */
type Attempt = TrackedName | 'removed' | 'conflict';

async function publish(
  update: Update, row: TrackedName, entry: VmEntry, { owner, zone, access, ...found }: Found,
): Promise<Attempt> {
  const { vm, cluster } = update;
  const { name, held } = row;
  const own = { vm, project: entry.spec.project ?? null, cluster };
  const isForeign = owner !== null && owner.cluster !== null && owner.cluster !== cluster;
  if (owner !== null && !isSameVm(owner, own)) throw nameTaken(name, own, 'is another VM\'s');
  // A cluster and its restored backup have one id, so only the serial shows who wrote the record.
  const isOwnWrite = owner?.cluster === cluster && owner.serial === held?.serial;
  if (!isSettledHere(entry) || (!isOwnWrite && await update.hasLost(entry))) {
    return { ...row, state: isForeign ? 'elsewhere' : 'waiting' };
  }
  const win = winOf(entry, update.known);
  if (isForeign && !mayTakeOver(owner, win, held)) {
    throw nameTaken(name, own, 'is another cluster\'s');
  }
  const address = addressOf(entry, zone, update.instance);
  if (address === null) return row;
  const current = { ...row, state: 'current', addresses: [address] } as const;
  // A new win changes the record even so, which voids the delayed writes of the last owner.
  if (owner?.cluster === cluster && held?.win === win && row.addresses.join() === address
    && found.ttlSeconds === zone.ttlSeconds) {
    return { ...current, held: { win, serial: owner.serial } };
  }
  const serial = Math.max(owner?.serial ?? 0, held?.serial ?? 0) + 1;
  return await access.write({
    name, ifOwner: owner?.text ?? null, owner: ownerText({ ...own, serial }), addresses: [address],
  }) ? { ...current, held: { win, serial } } : 'conflict';
}

async function withdraw(
  { vm, cluster, known }: Update, row: TrackedName, entry: VmEntry | null, { owner, access }: Found,
): Promise<Attempt> {
  if (owner?.cluster !== cluster || owner.vm !== vm) return 'removed';
  if (entry === null && known?.wasInCloud) return row;
  return await access.write({ name: row.name, ifOwner: owner.text, owner: null, addresses: [] })
    ? 'removed' : 'conflict';
}

/** Returns nothing for a name that no longer concerns the VM. */
async function updateName(update: Update, name: string): Promise<TrackedName[]> {
  const { vm, known, ledger, zones } = update;
  const held = known?.names.find((one) => one.name === name)?.held ?? null;
  let row: TrackedName = { name, vm, state: 'waiting', addresses: [], failure: null, held };
  try {
    for (let attempt = 1; ; attempt += 1) {
      const records = await zones.read(name);
      const found = { ...records, owner: parseOwner(records.texts) };
      row = { ...row, addresses: found.addresses.map(canonicalAddress).toSorted() };
      const entry = await ledger.readVm(vm);
      const result = entry?.spec.names?.includes(name) ? await publish(update, row, entry, found)
        : await withdraw(update, row, entry, found);
      if (result !== 'conflict') return result === 'removed' ? [] : [result];
      if (attempt < attemptCountMax) continue;
      throw nameNotFree(name, { vm, project: entry?.spec.project ?? null });
    }
  } catch (error) {
    return [{ ...row, state: 'failed', failure: failureOfError(error) }];
  }
}

/** Also keeps the result in the ledger, which is written only if it has changed. */
export async function updateVmNames(
  parts: UpdateParts, vm: VmName, instance?: DescribedInstance,
): Promise<readonly TrackedName[]> {
  const { ledger, zones } = parts;
  for (;;) {
    const record = await readRecord<VmNames>(ledger, 'dns-names', vm);
    const [known, entry] = [record?.value, await ledger.readVm(vm)];
    const earlier = known?.names.map(({ name }) => name).filter((name) => zoneOf(zones.all, name));
    const names = (await Promise.all([...new Set([...entry?.spec.names ?? [], ...earlier ?? []])]
      .map((name) => updateName({ ...parts, vm, known, instance }, name)))).flat();
    const value = names.length === 0 ? null : { ...known, names, ...entry && {
      createdAtMs: entry.createdAtMs ?? null, win: winOf(entry, known),
      wasInCloud: entry.cloud !== undefined,
    } };
    if (isDeepStrictEqual(value, known ?? null)) return names;
    const write = { of: 'dns-names', name: vm, value, ifVersion: record?.version ?? 0 } as const;
    if (await writeRecord(ledger, write) !== undefined) return names;
  }
}
