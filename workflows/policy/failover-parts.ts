/** Durations of the parts of a failover, from the ledger's data and the steps' times. Pure. */
import type { FailoverParts } from '../../contracts/vm-lifecycle.ts';

/** Moments by the workflow's clock, ms. */
export interface FailoverMoments {
  readonly beganAtMs: number;
  /** When the ledger reported how long the old host had been silent. */
  readonly plannedAtMs: number;
  readonly decidedAtMs: number;
  readonly runsAtMs: number;
  /** By the ledger's own clock: only its length counts, so that the two need not agree. */
  readonly silentForMs: number | undefined;
}

/** Empty if the ledger reported no silence: the VM had been reassigned before this run. */
export function failoverParts(
  { beganAtMs, plannedAtMs, decidedAtMs, runsAtMs, silentForMs }: FailoverMoments,
): { readonly parts?: FailoverParts } {
  if (silentForMs === undefined) return {};
  // With a fence proof, the host's last heartbeat may be later than the start of the run.
  const detectMs = Math.max(0, silentForMs - (plannedAtMs - beganAtMs));
  const [decideMs, startMs] = [decidedAtMs - beganAtMs, runsAtMs - decidedAtMs];
  return { parts: { detectMs, decideMs, startMs, totalMs: detectMs + decideMs + startMs } };
}
