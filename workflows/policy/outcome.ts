/** Derives a migration's outcome from the results of its session and the ledger. Pure. */
import { failureReport } from '../../contracts/failures.ts';
import type { FailureCode, FailureReport } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import type { LateStats, SessionOutcome, TransferStats } from '../../contracts/migration.ts';
import type { PostCopyStalls } from '../../contracts/migration/post-copy.ts';

/** Forward: the ledger has committed. Back: it has not, and what was done is undone. */
export type Way =
  | { readonly kind: 'forward'; readonly figures: TransferStats }
  | { readonly kind: 'back'; readonly failure: FailureReport };

/** Statistics of a migration whose session is gone, for example after a workflow reset. */
export const unknownStats: TransferStats = {
  totalMs: 0,
  totalParts: null,
  mode: 'pre-copy',
  downtimeMs: 0,
  downtimeParts: {
    stopMs: 0, lastPassMs: 0, deviceStateMs: 0, flushMs: 0, commitMs: 0, gateMs: 0, startedMs: 0,
    resumeMs: 0,
  },
  rounds: 0,
  bytesOnWire: 0,
  memoryBytesSent: 0,
  diskBytesSent: 0,
  postCopyFaults: 0,
  convergence: 'unknown: the session ended before its figures were read',
};

/**
 * Adds the bytes sent after the switchover and the target's `stalls`. `late` is null if the session
 * was gone by then, and undefined from older runners.
 */
export const withLateStats = (
  figures: TransferStats, late: LateStats | null | undefined,
  stalls: PostCopyStalls | null = null,
): TransferStats => ({
  ...figures,
  ...(stalls === null ? {} : { postCopyFaults: stalls.count, postCopyStalls: stalls }),
  bytesOnWire: Math.max(figures.bytesOnWire, late?.bytesOnWire ?? 0),
  memoryBytesSent: Math.max(figures.memoryBytesSent, late?.memoryBytesSent ?? 0),
});

/** The direction to take after a session's outcome. */
export function wayAfter(session: SessionOutcome): Way {
  switch (session.kind) {
    case 'handed-over':
      return { kind: 'forward', figures: session.figures };
    case 'cancelled':
      return { kind: 'back', failure: failureReport('migration/cancelled', session.by) };
    case 'failed':
      return { kind: 'back', failure: session.failure };
  }
}

/** The direction for a restarted run, from the ledger's record of its request. */
export function wayOfEarlierRun(
  own: 'none' | 'preparing' | 'unsettled' | 'committed' | 'aborted' | 'reverted',
): Way | null {
  switch (own) {
    case 'none':
    case 'preparing':
      return null;
    case 'committed':
      return { kind: 'forward', figures: unknownStats };
    case 'unsettled':
      // Started or not: the ledger is asked next, by the attempt to abort.
      return { kind: 'back', failure: failureReport('migration/not-here', 'restarted midway') };
    case 'aborted':
    case 'reverted':
      return {
        kind: 'back',
        failure: failureReport('ownership/refused', `this request has ended before: ${own}`),
      };
  }
}

const runsNowhere: readonly FailureCode[] = ['vm/stopped-itself', 'vmm/gone', 'vm/not-running'];

/** The host that runs the VM after a rollback. */
export const runsOnAfter = (failure: FailureReport, source: HostName | null): HostName | null =>
  runsNowhere.includes(failure.code) ? null : source;
