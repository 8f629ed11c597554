/**
 * Decides when the rounds of QEMU's stream may end. QEMU counts bytes without knowing which of them
 * cost nothing on the link, so the duration of a round is used instead. Pure.
 */
import { pageSizeBytes } from '../../../../contracts/units.ts';
import type { ConvergenceDecision, SourceSnapshot } from '../../../data-plane/sessions.ts';
import type { StreamMemory } from '../../../hypervisor/outgoing-stream.ts';

/** A stop leaves the rest of one round, and what the guest has written during that. */
const blackoutRounds = 2;
/** A round is flat unless it takes at most this part of the shortest before it. */
const shrinkPart = 0.9;
/** So many flat ones in a row are no accident. */
const flatCountMin = 3;

export interface StreamRounds {
  readonly count: number;
  readonly lastMs: number;
  readonly shortestMs: number;
  readonly flatCount: number;
}
export const noRounds: StreamRounds = {
  count: 0, lastMs: Infinity, shortestMs: Infinity, flatCount: 0 };

export const afterRound = (before: StreamRounds, ms: number): StreamRounds => ({
  count: before.count + 1, lastMs: ms, shortestMs: Math.min(before.shortestMs, ms),
  flatCount: ms <= before.shortestMs * shrinkPart ? 0 : before.flatCount + 1,
});

/** The decision at the end of a round; null: another one. */
export function decideRound(rounds: StreamRounds, budgetMs: number): ConvergenceDecision | null {
  return rounds.lastMs * blackoutRounds > budgetMs ? null : {
    decision: 'switch-over', cause: 'met-aim',
    reason: `met-aim: round ${rounds.count - 1} took ${rounds.lastMs.toFixed(0)} ms, `
      + `budget ${budgetMs} ms`,
  };
}

/** The memory fields of a session's snapshot. */
export function memorySample(rounds: StreamRounds, memory: StreamMemory): Partial<SourceSnapshot> {
  const { pagesSent, zeroPages, bytesLeft } = memory;
  const bytesDone = (pagesSent + zeroPages) * pageSizeBytes;
  const isFlat = rounds.flatCount >= flatCountMin;
  return {
    round: rounds.count, pagesSent, zeroPages, bytesLeft, bytesDone,
    bytesPlanned: bytesDone + bytesLeft,
    dirtyBytesPerSecond: memory.dirtyPagesPerSecond * pageSizeBytes,
    sendBytesPerSecond: memory.sentPagesPerSecond * pageSizeBytes,
    // The first round is all of memory, and says nothing of the last.
    estimatedDowntimeMs: rounds.count > 1 ? rounds.lastMs * blackoutRounds : null,
    ...(isFlat ? { outlook: 'not-converging', convergence: 'flat-above-budget' } : {}),
  };
}
