/**
 * Predicts the results of a migration, before it or at its start. The engine simulates memory
 * (native/core/src/progress.rs); this module adds the surrounding steps, and decides when a started
 * migration has enough data.
 */
import type { SessionProgress } from '../../../../contracts/migration.ts';
import type { MigrationPrediction } from '../../../../contracts/migration/prediction.ts';
import { pageSizeBytes } from '../../../../contracts/units.ts';
import type { MemoryForecast } from '../../../data-plane/probes.ts';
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

/** Adds the steps before and after memory to the engine's forecast. */
export const predictionOf = (
  { beforeMs, memory: { outlook, etaMs, estimatedDowntimeMs } }: {
    readonly beforeMs: number;
    readonly memory: Pick<MemoryForecast, 'outlook' | 'etaMs' | 'estimatedDowntimeMs'>;
  },
): MigrationPrediction => ({
  outlook, downtimeMs: estimatedDowntimeMs,
  totalMs: etaMs === null ? null : beforeMs + etaMs + switchoverMs,
});

/** One sample of a started migration. */
export interface StartSample
  extends Pick<SessionProgress, 'phase' | 'etaMs' | 'outlook' | 'estimatedDowntimeMs'> {
  readonly elapsedMs: number;
  /** Bytes of memory that were sent, and that are left. */
  readonly sentBytes: number;
  readonly leftBytes: number;
}

/**
 * Returns the migration's prediction once a fifth of its memory is sent: by then it has sampled the
 * remaining pages, which may compress worse than the first. With disks, the total is taken as soon
 * as their rate is known. Null if the migration ended earlier.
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
