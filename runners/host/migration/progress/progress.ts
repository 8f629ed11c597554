/** Combines the reports of engine and mirrors into the progress that users see. Pure. */
import type { TransferReport } from '../../../../contracts/migration/transfer-report.ts';
import type { SessionProgress } from '../../../../contracts/migration.ts';
import type { PathReport } from '../../../../contracts/migration/path-mode.ts';
import type { PathRules, SourceSnapshot } from '../../../data-plane/sessions.ts';
import { etaOf, nextDiskPace, type DiskPace } from './eta.ts';
import type { MirrorProgress } from '../ports.ts';
import type { Throttle } from '../throttle.ts';

/** Disk and memory together: percent and ETA must not start over when memory follows the disk. */
export function sessionProgress(look: {
  readonly phase: SessionProgress['phase'];
  readonly paused: boolean;
  readonly memory: SourceSnapshot;
  readonly disks: MirrorProgress;
  readonly pace: DiskPace | null;
  readonly throttle?: Pick<Throttle, 'percent' | 'hasRoom'>;
}): SessionProgress {
  const { memory, disks, phase, throttle = { percent: 0, hasRoom: false } } = look;
  return {
    version: 1,
    phase,
    paused: look.paused,
    round: memory.round,
    bytesPlanned: memory.bytesPlanned,
    bytesDone: memory.bytesDone,
    bytesOnWire: memory.bytesOnWire,
    bytesHeld: memory.bytesHeld,
    diskBytesTotal: disks.bytesTotal,
    diskBytesDone: disks.bytesDone,
    dirtyBytesPerSecond: memory.dirtyBytesPerSecond,
    sendBytesPerSecond: memory.sendBytesPerSecond,
    etaMs: etaOf(look, look.pace),
    outlook: memory.outlook === 'not-converging' && throttle.hasRoom ? 'unknown' : memory.outlook,
    ...(throttle.percent > 0 ? { throttlePercent: throttle.percent } : {}),
    estimatedDowntimeMs: memory.estimatedDowntimeMs,
    convergence: [disks.said, memory.convergence].filter((text) => text !== '').join('; '),
    mirrorMode: disks.mode,
    ...transferReportOf(memory),
  };
}

/** The transfer report for users, without the settings derived from the path mode. */
export function transferReportOf(
  { encoding, connections, path, rdma, stream, transport }:
    Pick<SourceSnapshot, 'encoding' | 'connections' | 'path' | 'rdma' | 'stream' | 'transport'>,
): TransferReport {
  const pathReport = ({ ledgerAnswerMsMax: _, ...report }: PathRules): PathReport => report;
  return {
    ...(encoding === null ? {} : { encoding }),
    ...(connections === null ? {} : { connections }),
    ...(path === null ? {} : { path: pathReport(path) }),
    ...(rdma === null ? {} : { rdma }),
    ...(transport === undefined ? {} : { transport }),
    ...(stream === undefined ? {} : { stream }),
  };
}

/** Samples one migration, keeping the disk pace between samples. */
export class ProgressSampler {
  #pace: DiskPace | null = null;

  next(
    { nowMs, ...look }: Omit<Parameters<typeof sessionProgress>[0], 'pace'> & {
      readonly nowMs: number;
    },
  ): SessionProgress {
    const { memory, disks, paused } = look;
    if (look.phase === 'disk') {
      const [carried, done] = [memory.diskBytes, disks.bytesDone];
      const { bytesPerSecondMax } = disks;
      this.#pace = nextDiskPace(this.#pace, { nowMs, carried, done, paused, bytesPerSecondMax });
    }
    return sessionProgress({ ...look, pace: this.#pace });
  }

  /** Another limit makes another pace. */
  forgetPace(): void {
    this.#pace = null;
  }
}
