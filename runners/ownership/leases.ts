/**
 * Lease arithmetic of the ledger. The host counts its lease from when the request was sent, the
 * ledger from when it decided, so the ledger's is never the shorter one.
 */
import type { VmName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { Circumstances } from './decision.ts';
import type { LedgerView } from './state.ts';

/** How long after the last renewal the ledger may give a VM away: TTL x (1 + rho) + margin. */
export const leaseOutAfterMs = (ttlMs: number = timing.leaseTtlMs): number =>
  ttlMs * (1 + timing.leaseClockRho) + timing.leaseMarginMs;

/** True when no host with a working guard can still act on the last lease for this VM. */
export const hasLeaseRunOut = (
  view: Pick<LedgerView, 'leaseRenewedAtMs'>, vm: VmName,
  { now, leaseTtlMs }: Pick<Circumstances, 'now' | 'leaseTtlMs'>,
): boolean => now.steadyMs - view.leaseRenewedAtMs(vm) > leaseOutAfterMs(leaseTtlMs);
