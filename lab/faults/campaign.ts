/**
 * A sitting of a campaign: a lab for many runs, raised anew when a run leaves it damaged. Decides
 * which run comes next; what a run is says run.ts, which guest it moves says test-room.ts.
 */
import { join } from 'node:path';
import type { Lab } from '../lab.ts';
import { clockOf, guestKindOf } from './cells.ts';
import type { Cell } from './cells.ts';
import { keepEvidence } from './evidence.ts';
import { Cluster } from './inject/inject-fault.ts';
import type { RunRecord } from './run.ts';
import { byGuest, isGood, TestRoom } from './test-room.ts';

export interface CampaignOptions {
  /** To be run, in this order, but those that can move one guest together. */
  readonly cells: readonly Cell[];
  /** Members that keep the ledger; 1 when not given. */
  readonly ledgerCount?: number;
  /** Side by side, for most of a run is waiting; 1 when not given. */
  readonly labCount?: number;
  /** What the move without a fault sends, of an earlier sitting; null: it is run first. */
  readonly baselineBytes: number | null;
  readonly tell: (what: string) => void;
  readonly onRecord: (record: RunRecord) => void;
  /** Logs of runs that went wrong are copied here, a folder each; null: nowhere. */
  readonly keepLogsAt: string | null;
  /** Told of each lab, so that an interrupt can take it down. */
  readonly onLab: (lab: Lab) => void;
  readonly interrupted: AbortSignal;
}

/** A run that the lab, not the product, has spoilt. Pure. */
function spoilt(cell: Cell | null, error: unknown, wholeMs: number): RunRecord {
  const why = error instanceof Error ? error.message : String(error);
  return {
    cell, outcome: 'lab-failed', violations: [], guestVerified: false, vcpuRunningMax: 0,
    effectiveMax: 0, runningCopiesMax: 0, lostWrites: 0, beaconCount: 0, recoveredMs: null,
    endedMs: null, goesOnMs: null, bytesSent: 0, bytesChanged: 0, bytesSentAgain: null,
    told: why.slice(0, 400), took: false, wholeMs, partsMs: {},
  };
}

/** Runs all cells; ends early when it is interrupted. */
export async function runCampaign(options: CampaignOptions): Promise<void> {
  const { cells, labCount = 1, interrupted } = options;
  const queue: (Cell | null)[] = [
    ...(options.baselineBytes === null ? [null] : []), ...byGuest(cells)];
  const sitting = {
    ...options, ledgerCount: options.ledgerCount ?? 1, baselineBytes: options.baselineBytes,
    next: () => (interrupted.aborted ? undefined : queue.shift()),
  };
  const first = Promise.withResolvers<void>();
  await Promise.all(Array.from({ length: labCount }, async (_, index) => {
    // The first run may be the one that the others are compared with.
    if (index > 0) await first.promise;
    await runInOneLab(sitting, first.resolve).finally(first.resolve);
  }));
}

interface Sitting extends CampaignOptions {
  readonly ledgerCount: number;
  /** Undefined: there is no other. */
  readonly next: () => Cell | null | undefined;
  baselineBytes: number | null;
}

async function runInOneLab(sitting: Sitting, onRun: () => void): Promise<void> {
  const { cells, tell, onRecord, interrupted } = sitting;
  const needs = {
    smallDisks: cells.some(({ fault }) => fault === 'disk-full'),
    sharedVolumes: cells.some((cell) => guestKindOf(cell).disk === 'shared'),
    ledgerCount: sitting.ledgerCount,
    ownClocks: cells.some(({ fault }) => clockOf(fault) !== null),
  };
  let room: TestRoom | null = null;
  let badCount = 0;
  try {
    for (let cell = sitting.next(); cell !== undefined; cell = sitting.next()) {
      const begunMs = performance.now();
      let record: RunRecord;
      try {
        if (room === null) tell('raising a lab');
        room ??= new TestRoom(await Cluster.raise(sitting.onLab, needs), tell);
        record = await room.run(cell, sitting.baselineBytes);
      } catch (error) {
        record = spoilt(cell, error, Math.round(performance.now() - begunMs));
      }
      if (interrupted.aborted) return;
      if (cell === null && record.outcome === 'completed') sitting.baselineBytes = record.bytesSent;
      onRecord(record);
      onRun();
      if (isGood(record) || room === null) continue;
      badCount += 1;
      if (sitting.keepLogsAt !== null) {
        const { cluster } = room;
        await keepEvidence(cluster, join(sitting.keepLogsAt, `${cluster.lab.id}-${badCount}`));
      }
      // What a bad run has left must not count for the next one.
      tell('taking the lab down');
      await room.close();
      room = null;
    }
  } finally {
    await room?.close();
  }
}
