/** Times the disk's part of a move as a client sees it: by the phases that the product shows. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import { viewMigration } from '../../../client/temporal/migration.ts';
import type { Lab } from '../../lab.ts';
import { MoveMeter } from '../meter.ts';
import type { MoveCost } from '../meter.ts';

/** How often the phase is asked for: the error of a disk phase's time is at most twice this. */
const phaseLookMs = 50;

/** The disk's part of a move, as seen from outside. */
export interface DiskPhase {
  /** Length of the phase `copy-disk`, ms; null if it was never seen. */
  readonly diskMs: number | null;
  /** From the start of the move to the end of that phase. */
  readonly diskWireBytes: number;
  readonly diskRunnerRssBytesMax: number;
  /** Modes of the mirror that users were shown in it, in their order. */
  readonly mirrorModes: readonly string[];
  /** What users were told of it last. */
  readonly mirrorSaid: string;
}

/** Follows the phase `copy-disk` of a move until it is over or `end` is called. */
export function timeDiskPhase(
  lab: Lab, client: Client, migration: Parameters<typeof viewMigration>[1],
): { readonly end: () => Promise<DiskPhase> } {
  let [begunMs, endedMs, isOver]: [number | null, number | null, boolean] = [null, null, false];
  const mirrorModes: string[] = [];
  let mirrorSaid = '';
  const looking = (async (): Promise<MoveCost> => {
    const meter = await MoveMeter.begin({
      hosts: [lab.host(1), lab.host(2)], controlNamespace: lab.plan.controlNamespace, mark: null });
    while (!isOver) {
      const view = await viewMigration(client, migration).catch(() => null);
      if (view?.status.phase === 'copy-disk') {
        begunMs ??= performance.now();
        const { mirrorMode = 'none', convergence = '' } = view.status.progress ?? {};
        if (mirrorModes.at(-1) !== mirrorMode) mirrorModes.push(mirrorMode);
        if (convergence !== '') mirrorSaid = convergence;
      } else if (begunMs !== null) {
        endedMs = performance.now();
        break;
      }
      await sleep(phaseLookMs);
    }
    return await meter.end();
  })();
  return {
    end: async () => {
      isOver = true;
      const { wireBytes: diskWireBytes, runnerRssBytesMax: diskRunnerRssBytesMax } = await looking;
      const diskMs = begunMs === null || endedMs === null ? null : Math.round(endedMs - begunMs);
      return { diskMs, diskWireBytes, diskRunnerRssBytesMax, mirrorModes, mirrorSaid };
    },
  };
}
