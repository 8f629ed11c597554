/**
 * What a move is foreseen to come to, in the terms of its figures, before it or at its start. The
 * engine plays memory in both cases (native/core/src/progress.rs); here are the steps around it,
 * and when a move that has begun knows enough.
 */
import type { SessionProgress } from '../../../../contracts/migration.ts';
import type { MigrationPrediction } from '../../../../contracts/migration/prediction.ts';
import { pageSizeBytes } from '../../../../contracts/units.ts';
import type { Foresight } from '../../../data-plane/probes.ts';
import { closingMs } from './eta.ts';
import type { SourceOptions } from '../ports.ts';

/** From open lanes to the first page: notes made durable, tracking armed, ms. */
export const armingMs = 100;
/** From the decision to stop until the source knows that the target runs, less the last pass. */
export const switchoverMs = 70;
/** Part of memory that has to be over: before that rates say little. */
const trustPart = 0.2;
/** Between two looks for the first estimate, ms; they get rarer while disks are copied. */
const firstPollMs = 20;
const pollMsMax = 1_000;
const laterFactor = 1.2;

/** With what comes before memory, and after it. */
export const predictionOf = (
  { beforeMs, memory: { outlook, etaMs, estimatedDowntimeMs } }: {
    readonly beforeMs: number;
    readonly memory: Pick<Foresight, 'outlook' | 'etaMs' | 'estimatedDowntimeMs'>;
  },
): MigrationPrediction => ({
  outlook, downtimeMs: estimatedDowntimeMs,
  totalMs: etaMs === null ? null : beforeMs + etaMs + switchoverMs,
});

/** One look at a move that has begun. */
export interface StartSample
  extends Pick<SessionProgress, 'phase' | 'etaMs' | 'outlook' | 'estimatedDowntimeMs'> {
  readonly elapsedMs: number;
  /** Bytes of memory that were sent, and that are left. */
  readonly sentBytes: number;
  readonly leftBytes: number;
}

/**
 * What the move itself says once a fifth of its memory is over: by then it has looked at pages that
 * are left, which may be harder to encode than the first ones. The total of one with disks as soon
 * as their rate is known. Null when it was over before.
 */
export async function firstPrediction(
  { look, sleep, isOver }: {
    readonly look: () => StartSample;
    readonly sleep: (ms: number) => Promise<void>;
    readonly isOver: () => boolean;
  },
): Promise<MigrationPrediction | null> {
  let withDisksMs: number | null = null;
  for (let waitMs = firstPollMs; !isOver(); waitMs = Math.min(pollMsMax, waitMs * laterFactor)) {
    const { phase, elapsedMs, etaMs, outlook, estimatedDowntimeMs, ...memory } = look();
    const totalMs = etaMs === null ? null : elapsedMs + etaMs - closingMs + switchoverMs;
    if (phase === 'disk' && totalMs !== null) withDisksMs ??= totalMs + armingMs;
    const { sentBytes, leftBytes } = memory;
    const isTrusted = sentBytes > 0 && sentBytes >= trustPart * (sentBytes + leftBytes);
    if (phase === 'memory' && isTrusted && outlook !== undefined && outlook !== 'unknown') {
      return { outlook, downtimeMs: estimatedDowntimeMs, totalMs: withDisksMs ?? totalMs };
    }
    await sleep(waitMs);
  }
  return null;
}

/** `firstPrediction` of a move that has just begun to copy. */
export const predictionAtStart = (
  { world, session }: Pick<SourceOptions, 'world' | 'session'>,
  { startedAtMs, progress, isOver }: {
    readonly startedAtMs: number;
    readonly progress: () => SessionProgress;
    readonly isOver: () => boolean;
  },
): Promise<MigrationPrediction | null> => firstPrediction({
  look: () => {
    const { pagesSent, bytesLeft } = session.snapshot();
    return {
      ...progress(), elapsedMs: world.nowMs() - startedAtMs,
      sentBytes: pagesSent * pageSizeBytes, leftBytes: bytesLeft,
    };
  },
  sleep: (ms) => world.sleep(ms), isOver,
});
