/**
 * Progress display of a running migration. Counters never run backwards; everything else is shown
 * as reported. `watch.ts` does the polling.
 */
import { formatRange } from '../contracts/forecast/forecast.ts';
import type { StreamReport } from '../contracts/migration/engine.ts';
import type { CheckProgress } from '../contracts/migration/verification.ts';
import { formatConnections } from '../contracts/migration/link-connections.ts';
import type { LinkConnections } from '../contracts/migration/link-connections.ts';
import type { MigrationPhase, MigrationStatus, MigrationSize, SessionProgress,
} from '../contracts/migration.ts';
import type { PageEncoding } from '../contracts/migration/compression.ts';
import type { PathReport } from '../contracts/migration/path-mode.ts';
import type { MigrationForecast } from '../contracts/migration/prediction.ts';
import type { RdmaReport } from '../contracts/migration/rdma.ts';
import type { TransportReport } from '../contracts/migration/transport.ts';
import type { InterruptedSwitchovers } from '../contracts/migration/interrupted-switchover.ts';
import { formatBytes, formatMillis } from '../contracts/units.ts';

/** A snapshot of a migration for display. */
export interface ProgressView {
  readonly phase: MigrationPhase;
  readonly percent: number;
  readonly bytesOnWire: number;
  readonly bytesDone: number;
  readonly bytesPlanned: number;
  readonly round: number;
  readonly sendBytesPerSecond: number;
  readonly dirtyBytesPerSecond: number;
  readonly etaMs: number | null;
  readonly etaRange?: SessionProgress['etaRange'];
  readonly estimatedDowntimeMs: number | null;
  readonly paused: boolean;
  readonly convergence: string;
  readonly outlook: MigrationForecast;
  readonly mirrorMode: SessionProgress['mirrorMode'];
  /** Null before the first pages, and from older runners. */
  readonly encoding: PageEncoding | null;
  readonly connections: LinkConnections | null;
  /** Null before there are lanes, and from older runners. */
  readonly path: PathReport | null;
  readonly rdma: RdmaReport | null;
  readonly transport: TransportReport | null;
  /** Null with the direct engine. */
  readonly stream: StreamReport | null;
  readonly throttlePercent: number;
  readonly waitsFor: string | null;
  readonly check: CheckProgress | null;
  /** Earlier switchovers that were interrupted. */
  readonly torn: InterruptedSwitchovers | null;
}

const phaseOrder: readonly MigrationPhase[] = ['preflight', 'reserve', 'prepare-target',
  'copy-disk',
  'copy-memory', 'switchover', 'post-copy', 'verify', 'settle', 'release', 'compensating', 'done'];

/** Scale of the copying phases in percent; the steps around them take the rest. */
const copyStartPercent = 4;
const copyEndPercent = 94;

const share = (part: number, whole: number): number =>
  whole > 0 ? Math.min(1, Math.max(0, part / whole)) : 0;

/**
 * Percent during the copy phases from the latest progress, on the same scale as the workflow's own,
 * which is updated less often. Disks and memory are weighted by size.
 */
export function copyPercent(
  { phase, progress, size }: {
    readonly phase: MigrationPhase; readonly progress: SessionProgress;
    readonly size: MigrationSize | null;
  },
): number {
  const diskBytes = size?.diskBytes ?? progress.diskBytesTotal;
  const total = diskBytes + (size?.memoryBytes ?? progress.bytesPlanned);
  const diskScale = total > 0 ? diskBytes / total : 0;
  const isDisk = phase === 'copy-disk';
  const diskDone = isDisk ? share(progress.diskBytesDone, progress.diskBytesTotal) : 1;
  const memoryDone = isDisk ? 0 : share(progress.bytesDone, progress.bytesPlanned);
  const copied = diskScale * diskDone + (1 - diskScale) * memoryDone;
  return copyStartPercent + copied * (copyEndPercent - copyStartPercent);
}

/** The newer of the workflow's last known progress and the latest heartbeat. */
export function laterProgress(
  first: SessionProgress | null, second: SessionProgress | null,
): SessionProgress | null {
  if (first === null || second === null) return first ?? second;
  const age = (one: SessionProgress): number => one.bytesOnWire + one.diskBytesDone;
  return age(second) >= age(first) ? second : first;
}

const refine = (phase: MigrationPhase, progress: SessionProgress | null): MigrationPhase =>
  phase === 'copy-memory' && (progress?.phase === 'switchover' || progress?.phase === 'post-copy')
    ? progress.phase : phase;

/**
 * Returns the snapshot after `shown`. Percent, bytes, rounds and phase never decrease; a migration
 * that rolls back shows `compensating` and keeps its percent. After an interrupted switchover
 * everything but the percent restarts.
 */
export function nextView(
  shown: ProgressView | null,
  { status, heartbeat, check = null }: {
    readonly status: MigrationStatus; readonly heartbeat: SessionProgress | null;
    readonly check?: CheckProgress | null;
  },
): ProgressView {
  const progress = laterProgress(status.progress, heartbeat);
  const copying = status.phase === 'copy-disk' || status.phase === 'copy-memory';
  const fresh = Math.max(status.percent, copying && progress !== null && status.size !== null
    ? copyPercent({ phase: status.phase, progress, size: status.size }) : 0);
  const refined = refine(status.phase, progress);
  const torn = status.torn ?? null;
  const before = shown?.torn?.count === torn?.count ? shown : null;
  const held = before !== null && phaseOrder.indexOf(before.phase) > phaseOrder.indexOf(refined);
  const most = (field: 'bytesOnWire' | 'bytesDone' | 'bytesPlanned' | 'round'): number =>
    Math.max(before?.[field] ?? 0, progress?.[field] ?? 0);
  return {
    phase: held ? before.phase : refined,
    percent: Math.min(100, Math.max(shown?.percent ?? 0, Math.round(fresh * 10) / 10)),
    bytesOnWire: most('bytesOnWire'), bytesDone: most('bytesDone'),
    bytesPlanned: most('bytesPlanned'), round: most('round'),
    sendBytesPerSecond: progress?.sendBytesPerSecond ?? 0,
    dirtyBytesPerSecond: progress?.dirtyBytesPerSecond ?? 0,
    etaMs: progress?.etaMs ?? null, ...(progress?.etaRange && { etaRange: progress.etaRange }),
    estimatedDowntimeMs: progress?.estimatedDowntimeMs ?? null,
    paused: progress?.paused ?? false,
    convergence: progress?.convergence ?? '',
    outlook: progress?.outlook ?? 'unknown',
    mirrorMode: progress?.mirrorMode ?? 'none',
    encoding: progress?.encoding ?? null,
    connections: progress?.connections ?? null,
    path: progress?.path ?? null,
    rdma: progress?.rdma ?? null,
    transport: progress?.transport ?? null,
    stream: progress?.stream ?? null,
    throttlePercent: progress?.throttlePercent ?? 0,
    waitsFor: status.waitingFor?.what ?? null,
    check: status.phase === 'verify' ? check : null,
    torn,
  };
}

const barWidth = 24;
/** A progress bar with its percentage. */
export function percentBar(percent: number): string {
  const filled = Math.floor((percent / 100) * barWidth);
  const bar = '#'.repeat(filled) + '.'.repeat(barWidth - filled);
  return `[${bar}] ${percent.toFixed(1).padStart(5)} %`;
}
const rate = (value: number): string => `${formatBytes(Math.max(0, Math.round(value)))}/s`;

function etaText({ etaMs, etaRange, outlook }: ProgressView): string {
  if (etaMs !== null && etaRange !== undefined) {
    const risk = etaRange.deadline === 'fits' ? '' : ', may miss its deadline';
    return `ETA ${formatMillis(etaMs)} (${formatRange(etaRange)}${risk})`;
  }
  if (etaMs !== null) return `ETA ${formatMillis(etaMs)}`;
  if (outlook === 'not-converging') return 'ETA: never under this policy';
  return outlook === 'past-deadline' ? 'ETA: after its deadline' : 'ETA: estimating';
}

function checkTexts({ pagesDone, pagesTotal, etaMs }: CheckProgress): readonly string[] {
  if (pagesDone === pagesTotal) {
    return ['verified on the target, waiting for the source; the VM runs at the target'];
  }
  const percent = (pagesDone / Math.max(1, pagesTotal) * 100).toFixed(0);
  return [
    etaMs === null ? 'ETA: estimating' : `ETA ${formatMillis(etaMs)}`,
    `verified to ${percent} %; the VM runs at the target`,
  ];
}

/** One line: bar, percent, phase and the metrics relevant to that phase. */
export function progressLine(view: ProgressView, columns: number | null): string {
  const copying = view.phase === 'copy-disk' || view.phase === 'copy-memory';
  const parts = [
    percentBar(view.percent),
    view.paused ? `${view.phase} (paused)` : view.phase,
    ...(copying ? [
      etaText(view),
      rate(view.sendBytesPerSecond),
      `dirty ${rate(view.dirtyBytesPerSecond)}`,
      `round ${view.round}`,
      ...(view.estimatedDowntimeMs === null
        ? [] : [`downtime ~${formatMillis(view.estimatedDowntimeMs)}`]),
      `${formatBytes(view.bytesOnWire)} on wire`,
      ...(view.encoding === null || view.encoding.codec === 'none'
        ? [] : [`${view.encoding.codec} ${view.encoding.ratio.toFixed(1)}x`]),
      ...(view.transport?.name === 'quic' ? [`QUIC (${view.transport.reason})`] : []),
      ...(view.connections?.reason === 'no-bbr' || view.connections?.reason === 'flow-limit'
        ? [formatConnections(view.connections)] : []),
      ...(view.path === null ? [] : pathDetails(view.path)),
      ...(view.rdma === null || view.rdma.bytes === 0 ? [] : ['by RDMA, NOT encrypted']),
      ...(view.stream === null ? [] : ['stream engine']),
      ...(view.throttlePercent > 0 ? [`guest slowed by ${view.throttlePercent} %`] : []),
      ...(view.mirrorMode === 'write-blocking' ? ['disk writes wait for the target'] : []),
    ] : view.check !== null ? checkTexts(view.check)
      : view.waitsFor === null ? [] : [`waits for ${view.waitsFor}`]),
    ...(view.torn === null ? [] : [`switchover ${view.torn.count + 1}: ${view.torn.why}`]),
  ];
  const line = parts.join('  ');
  return columns !== null && line.length >= columns
    ? line.slice(0, Math.max(0, columns - 1)) : line;
}

/** Path mode and round-trip time, plus jitter, loss and share where significant. */
function pathDetails(path: PathReport): string[] {
  const { mode, roundTripMs, jitterMs = 0, lostPart, shareBytesPerSecond: share = null } = path;
  return [
    `${mode} ${formatMillis(roundTripMs)}`,
    ...(jitterMs < 1 ? [] : [`jitter ${formatMillis(jitterMs)}`]),
    // A fraction, so that progress is the only percentage in the line.
    ...(lostPart === 0 ? [] : [`loss 1/${Math.round(1 / lostPart)}`]),
    ...(share === null ? [] : [`share ${formatBytes(share)}/s`]),
  ];
}
