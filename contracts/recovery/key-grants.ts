/** Grants let a host read the points of a VM that it does not own. */
import type { HostName, VmName } from '../identity.ts';
import type { VmEntry } from '../ownership.ts';
import type { FoundPoint, RestoreHostActivities } from './restore.ts';

/** A `key-grant` record: the host gets the keys of a VM that it does not own. */
export type KeyGrant = { readonly host: HostName; readonly vm: VmName } & (
  | { readonly purpose: 'search' | 'recovery' | 'salvage'; readonly untilMs: number }
  /** Lasts while the host owns that copy of the VM. */
  | { readonly purpose: 'copy'; readonly copy: Pick<VmEntry, 'vm' | 'createdAtMs'> });

export function isInForce(
  grant: KeyGrant, all: readonly KeyGrant[],
  ledger: { readonly nowMs: number; readonly entryOf: (vm: VmName) => VmEntry | undefined },
): boolean {
  if (grant.purpose !== 'copy') return ledger.nowMs < grant.untilMs;
  const { host, copy } = grant;
  const entry = ledger.entryOf(copy.vm);
  if (entry?.owner === host) return entry.createdAtMs === copy.createdAtMs;
  // A copy that was recovered elsewhere fills its disks before its last writes are saved.
  return all.some((one) => one.purpose === 'salvage' && one.host === host && one.vm === copy.vm
    && ledger.nowMs < one.untilMs);
}

export type PointSearch = Parameters<RestoreHostActivities['findPoint']>[0];

/** Steps on the control worker's queue. */
export interface KeyGrantActivities {
  /** Searches in place of `host`, which then needs no keys. Null if the host has to search. */
  findPointForHost(input: PointSearch & { readonly host: HostName }): Promise<FoundPoint | null>;
  /** Only the purpose `recovery`, which is the default, also opens the VM's own files. */
  grantKeys(input: { readonly host: HostName; readonly vm: VmName } & (
    | { readonly purpose?: 'search' | 'recovery' }
    /** Lasts while the host owns this copy. */
    | { readonly copy: VmName })): Promise<void>;
}
