/** The ledger's answers to filtered reads. */
import { CodedError } from '../../contracts/failures.ts';
import type { HostView, VmEntry, VmSummary } from '../../contracts/ownership.ts';
import { vmSummaryOf } from '../../contracts/vm-index/entry-keys.ts';
import { isVmKey } from '../../contracts/vm-index/query.ts';
import type { LedgerCore } from './core.ts';

/** Failure: ownership/outdated for a key of a newer client, which then reads all entries. */
export function selectVms(
  core: Pick<LedgerCore, 'state' | 'listVms'>, keys: readonly string[] | undefined,
): readonly VmEntry[] {
  if (keys === undefined) return core.listVms();
  if (keys.every(isVmKey)) return core.state.lookup.select(keys);
  throw new CodedError('ownership/outdated', `the key ${keys.find((key) => !isVmKey(key))}`);
}

/** Lazy, so that the work is spread over the frames of the answer. */
export function* summariesOf(entries: readonly VmEntry[]): Generator<VmSummary, void> {
  for (const entry of entries) yield vmSummaryOf(entry);
}

export const hostsWithLoad = (core: Pick<LedgerCore, 'state' | 'listHosts'>): HostView[] =>
  core.listHosts().map((host) => ({ ...host, load: core.state.lookup.loadOf(host) }));
