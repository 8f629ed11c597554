/**
 * The statistics of one switchover, from both sides' timestamps and the engine's counters. Pure.
 */
import type { TotalParts, TransferStats } from '../../../../contracts/migration.ts';
import type { MigrationPrediction } from '../../../../contracts/migration/prediction.ts';
import type { SourceSnapshot } from '../../../data-plane/sessions.ts';
import { downtimeParts } from '../downtime.ts';
import type { TargetMarks } from '../peer-messages.ts';
import { transferReportOf } from './progress.ts';

export interface SwitchoverFacts {
  readonly nowMs: number;
  readonly startedAtMs: number;
  /** Link and lanes were up. */
  readonly connectedMs: number;
  /** Pages that the target lacked when it started. */
  readonly missingPageCount: number;
  /** Round 0 was begun. */
  readonly memoryBegunMs: number;
  /** Target's clock minus the source's, ms. */
  readonly clockOffsetMs: number;
  readonly stopEventMs: number;
  readonly stoppedMs: number;
  /** Null when the link broke before they came: the downtime is then what the source saw. */
  readonly targetMarks: TargetMarks | null;
  readonly snapshot: SourceSnapshot;
  readonly convergence: string;
  /** The most that the guest was slowed by. */
  readonly throttlePercent?: number;
  /** The prediction at the start; null if the migration ended before it. */
  readonly predicted: MigrationPrediction | null;
}

/**
 * Pings on a busy machine can misjudge the clock offset by more than the whole downtime. Causality
 * bounds it: the last pass arrived after the VM stopped, and the VM resumed before its report came.
 */
function possibleOffsetMs(facts: SwitchoverFacts): number {
  const { targetMarks: marks, clockOffsetMs, stopEventMs, nowMs } = facts;
  if (marks === null) return clockOffsetMs;
  const arrivedMs = marks.memoryInMs > 0 ? marks.memoryInMs : marks.resumeEventMs;
  return Math.min(Math.max(clockOffsetMs, marks.resumeEventMs - nowMs), arrivedMs - stopEventMs);
}

/** Returns the downtime and its parts on the source's clock, and the counters at the VM's start. */
export function transferStats(facts: SwitchoverFacts): TransferStats {
  const { targetMarks, snapshot, stopEventMs, stoppedMs, throttlePercent = 0 } = facts;
  const offsetMs = possibleOffsetMs(facts);
  const here = (mark: number | undefined): number =>
    mark === undefined ? facts.nowMs : mark - offsetMs;
  const resumeEventMs = here(targetMarks?.resumeEventMs);
  return {
    totalMs: facts.nowMs - facts.startedAtMs,
    totalParts: totalParts(facts, resumeEventMs),
    mode: facts.missingPageCount > 0 ? 'post-copy' : 'pre-copy',
    downtimeMs: resumeEventMs - stopEventMs,
    downtimeParts: downtimeParts({
      stopEventMs,
      stoppedMs,
      memoryInMs: here(targetMarks?.memoryInMs),
      deviceInMs: here(targetMarks?.deviceInMs),
      flushedMs: here(targetMarks?.flushedMs),
      committedMs: here(targetMarks?.committedMs),
      gateRaisedMs: here(targetMarks?.gateRaisedMs),
      startedMs: here(targetMarks?.startedMs),
      resumeEventMs,
    }),
    rounds: snapshot.round + 1,
    bytesOnWire: snapshot.bytesOnWire,
    memoryBytesSent: snapshot.bytesDone,
    diskBytesSent: snapshot.diskBytes,
    bytesHeld: snapshot.bytesHeld,
    postCopyFaults: snapshot.postCopyFaults,
    convergence: facts.convergence,
    ...(throttlePercent > 0 ? { throttlePercent } : {}),
    ...transferReportOf(snapshot),
    ...(facts.predicted === null ? {} : { predicted: facts.predicted }),
  };
}

/** Parts that sum to nowMs - startedAtMs. */
function totalParts(facts: SwitchoverFacts, resumeEventMs: number): TotalParts {
  return {
    connectMs: facts.connectedMs - facts.startedAtMs,
    diskMs: facts.memoryBegunMs - facts.connectedMs,
    memoryMs: facts.stopEventMs - facts.memoryBegunMs,
    downtimeMs: resumeEventMs - facts.stopEventMs,
    closingMs: facts.nowMs - resumeEventMs,
  };
}
