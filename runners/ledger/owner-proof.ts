/** Builds the proof of a VM's owner from the ledger's state and members. Pure. */
import { createHash } from 'node:crypto';
import type { VmName } from '../../contracts/identity.ts';
import type { OwnerProof } from '../../contracts/ledger-group.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { visibleEntry } from '../ownership/decision.ts';
import { leaseOutAfterMs } from '../ownership/leases.ts';
import { canonicalJson } from '../ownership/signing.ts';
import type { LedgerState } from '../ownership/state.ts';
import type { LogKeepers } from './decision-log.ts';

/** The same wherever the entry is the same: at every member, and in a backup. */
export const entryDigest = (entry: VmEntry): string =>
  createHash('sha256').update(canonicalJson(entry)).digest('hex');

export function ownerProof({ state, keepers, vm, nowMs, leaseTtlMs }: {
  readonly state: LedgerState; readonly keepers: LogKeepers | undefined; readonly vm: VmName;
  /** On the steady clock. */
  readonly nowMs: number; readonly leaseTtlMs: number | undefined;
}): OwnerProof | null {
  const entry = visibleEntry(state.vm(vm));
  if (entry === null) return null;
  const { line = null, tenure = null } = state.provenance.get(vm) ?? {};
  return {
    version: 1, entry, digest: entryDigest(entry), index: state.index, line, tenure,
    lease: entry.spec.failover !== 'automatic' ? null : {
      ageMs: Math.max(0, Math.round(nowMs - state.leaseRenewedAtMs(vm))),
      outAfterMs: leaseOutAfterMs(leaseTtlMs),
    },
    group: keepers === undefined ? null
      : { ...keepers.place(), members: keepers.view().members },
  };
}
