/** Final summary of a migration, as text and JSON fields. */
import { formatRange } from '../contracts/forecast/forecast.ts';
import { epochText } from '../contracts/epoch.ts';
import { formatStream } from '../contracts/migration/engine.ts';
import type { VerificationReport } from '../contracts/migration/verification.ts';
import { formatConnections } from '../contracts/migration/link-connections.ts';
import type {
  MigrationCompleted, MigrationOutcome, TransferStats,
} from '../contracts/migration.ts';
import { formatEncoding } from '../contracts/migration/compression.ts';
import { formatPath } from '../contracts/migration/path-mode.ts';
import { formatPostCopy } from '../contracts/migration/post-copy.ts';
import { formatRdma } from '../contracts/migration/rdma.ts';
import { formatTransport } from '../contracts/migration/transport.ts';
import { interruptionSentence } from '../contracts/migration/interrupted-switchover.ts';
import { formatBytes, formatMillis } from '../contracts/units.ts';
import { stateOn, whereItRuns } from '../contracts/migration/vm-location.ts';
import { cloudStats } from './commands/cloud/move.ts';
import { exitCodeOfOutcome } from './exit-codes.ts';
import { causeLines, warningLines } from './output.ts';
import type { CommandResult } from './output.ts';

/** Sums of measured floats may differ from their total by this much, ms. */
const sumToleranceMs = 0.01;

const partName = (field: string): string =>
  field.replace(/Ms$/, '').replace(/([A-Z])/g, (letter) => ` ${letter.toLowerCase()}`);

/**
 * Named parts that sum to the downtime. Any remainder becomes a part of its own, so that a gap in
 * the measurement is visible.
 */
export function downtimeParts(
  { downtimeMs, parts }: {
    readonly downtimeMs: number; readonly parts: Readonly<Record<string, number>>;
  },
): Record<string, number> {
  const sum = Object.values(parts).reduce((total, value) => total + value, 0);
  const rest = downtimeMs - sum;
  return Math.abs(rest) <= sumToleranceMs ? { ...parts } : { ...parts, unexplainedMs: rest };
}

function verificationLine({ kind, detail, source, target, disks }: VerificationReport): string {
  const cost = (what: string, wallMs: number, cpuMs: number): string =>
    `${what} checked in ${formatMillis(wallMs)}, ${formatMillis(cpuMs)} of CPU`;
  const costs = [
    ...(source === null || target === null ? []
      : [cost('memory', Math.max(source.wallMs, target.wallMs), source.cpuMs + target.cpuMs)]),
    ...(disks === undefined ? [] : [cost('disks', disks.wallMs, disks.cpuMs)]),
  ];
  const cause = detail === '' ? '' : `: ${detail}`;
  return `  arrived    ${kind}${cause}${costs.length === 0 ? '' : ` (${costs.join('; ')})`}`;
}

/** Compares the measured times with the initial forecast. */
function predictionLine({ predicted, totalMs, downtimeMs }: TransferStats): string[] {
  if (predicted === undefined) return [];
  const against = (forecast: number | null, actual: number): string => forecast === null ? 'nothing'
    : `${formatMillis(forecast)} (${actual >= forecast ? '+' : ''}${
      ((actual / forecast - 1) * 100).toFixed(0)} %)`;
  const range = predicted.totalRange ? `range ${formatRange(predicted.totalRange)}, ` : '';
  return [`  forecast   total ${against(predicted.totalMs, totalMs)}, ${range}`
    + `downtime ${against(predicted.downtimeMs, downtimeMs)}`];
}

/** Ids and UI link of the workflow run. */
export interface MigrationLinks {
  readonly workflowId: string;
  readonly runId: string | null;
  readonly workflowUrl: string | null;
}

const ownerLine = ({ source, target, epochBefore, epochAfter }: MigrationCompleted): string =>
  `  owner      ${source} → ${target}, epoch ${epochText(epochBefore)} → ${epochText(epochAfter)}`;

/** A stopped VM has no downtime, rounds or engine. */
function offlineStats(outcome: MigrationCompleted): ReturnType<typeof statsOf> {
  const { figures, digest, epochBefore, epochAfter, exactness } = outcome;
  const { totalMs, bytesOnWire, diskBytesSent } = figures;
  return {
    fields: { totalMs, bytesOnWire, diskBytesSent, digest, epochBefore, epochAfter, exactness },
    lines: [
      `  total      ${totalMs === 0 ? 'not known'
        : `${formatMillis(totalMs)}, ${formatBytes(bytesOnWire)} on the wire`}`,
      ...(exactness === undefined ? [] : [verificationLine(exactness)]), ownerLine(outcome),
    ],
  };
}

const briefLines = ({ figures, exactness }: MigrationCompleted): string[] => [
  `  total      ${formatMillis(figures.totalMs)}, ${formatBytes(figures.bytesOnWire)} sent`,
  `  downtime   ${formatMillis(figures.downtimeMs)}`,
  ...guestCostLines(figures), ...(exactness === undefined ? [] : [verificationLine(exactness)]),
];

/** What the guest has lost besides its downtime. */
const guestCostLines = (figures: TransferStats): string[] => [
  ...(figures.throttlePercent === undefined ? []
    : [`  throttle   the guest lost up to ${figures.throttlePercent} % of its CPU time`]),
  ...(figures.postCopyFaults > 0 ? [`  post-copy  ${formatPostCopy(figures)}`] : []),
];

export type SummaryForm = 'brief' | 'full';

function statsOf(outcome: MigrationOutcome, form: SummaryForm): {
  fields: Record<string, unknown>; lines: string[];
} {
  if (outcome.kind !== 'completed' || outcome.wasOnTarget) return { fields: {}, lines: [] };
  if (outcome.offline) return offlineStats(outcome);
  if (outcome.cloud !== undefined) return cloudStats(outcome.figures, outcome.cloud);
  const { figures, epochBefore, epochAfter, digest, exactness } = outcome;
  const { connections, encoding, path, rdma, stream, throttlePercent, transport } = figures;
  const parts = downtimeParts({
    downtimeMs: figures.downtimeMs,
    parts: figures.downtimeParts as unknown as Readonly<Record<string, number>>,
  });
  const widest = Math.max(...Object.keys(parts).map((field) => partName(field).length));
  return {
    fields: {
      ...(stream === undefined ? { engine: 'direct' } : { engine: 'stream', stream }),
      rounds: figures.rounds, bytesOnWire: figures.bytesOnWire,
      memoryBytesSent: figures.memoryBytesSent, diskBytesSent: figures.diskBytesSent,
      ...(figures.bytesHeld === undefined ? {} : { bytesHeld: figures.bytesHeld }),
      totalMs: figures.totalMs, downtimeMs: figures.downtimeMs, downtimePartsMs: parts,
      postCopyFaults: figures.postCopyFaults, convergence: figures.convergence,
      ...(figures.postCopyStalls === undefined ? {} : { postCopyStalls: figures.postCopyStalls }),
      digest, epochBefore, epochAfter, ...(exactness === undefined ? {} : { exactness }),
      ...(encoding === undefined ? {} : { encoding }), ...(path === undefined ? {} : { path }),
      ...(connections === undefined ? {} : { connections }),
      ...(transport === undefined ? {} : { transport }),
      ...(rdma === undefined ? {} : { rdma }),
      ...(throttlePercent === undefined ? {} : { throttlePercent }),
      ...(figures.predicted === undefined ? {} : { predicted: figures.predicted }),
    },
    lines: form === 'brief' ? briefLines(outcome) : [
      `  total      ${formatMillis(figures.totalMs)}, ${figures.rounds} rounds, `
        + `${formatBytes(figures.bytesOnWire)} on the wire (${figures.convergence})`,
      ...(stream === undefined ? [] : [`  engine     ${formatStream(stream)}`]),
      ...(encoding === undefined ? [] : [`  encoding   ${formatEncoding(encoding)}`]),
      ...(transport === undefined ? [] : [`  transport  ${formatTransport(transport)}`]),
      ...(connections === undefined ? [] : [`  link       ${formatConnections(connections)}`]),
      ...(path === undefined ? [] : [`  path       ${formatPath(path)}`]),
      ...(rdma === undefined ? [] : [`  rdma       ${formatRdma(rdma)}`]),
      ...(figures.bytesHeld === undefined || figures.bytesHeld === 0 ? []
        : [`  not sent   ${formatBytes(figures.bytesHeld)}, which ${outcome.target} held already`]),
      `  downtime   ${formatMillis(figures.downtimeMs)}`,
      ...Object.entries(parts).map(([field, value]) =>
        `    ${partName(field).padEnd(widest)}  ${value.toFixed(2).padStart(9)} ms`),
      ...predictionLine(figures),
      ...guestCostLines(figures),
      ...(exactness === undefined ? [] : [verificationLine(exactness)]),
      ownerLine(outcome),
    ],
  };
}

function headline(outcome: MigrationOutcome): string[] {
  switch (outcome.kind) {
    case 'completed':
      return [`${outcome.vm} ${outcome.wasOnTarget ? `was already on ${outcome.target}`
        : stateOn(outcome, outcome.target)}`];
    case 'cancelled':
      return [`cancelled by ${outcome.by}; `
        + `${outcome.vm} ${stateOn(outcome, outcome.runsOn ?? outcome.source ?? 'its host')}`];
    case 'damaged':
      return [
        `${outcome.vm} is paused on ${outcome.target}: ${outcome.exactness.detail}`,
        '  both memory images are kept; choose one:',
        `    novacron vm resolve ${outcome.vm} --accept   resume it with its current memory`,
        `    novacron vm resolve ${outcome.vm} --cold     boot it from its disk`,
      ];
    case 'failed': {
      const { code, message } = outcome.failure;
      return [
        `the migration of ${outcome.vm} failed: ${message} (${code})`,
        ...causeLines(outcome.failure),
        `  the VM ${whereItRuns(outcome)}`,
      ];
    }
  }
}

/** Result of a finished migration. `downtimePartsMs` sums to `downtimeMs`. */
export function migrationResult(
  outcome: MigrationOutcome, links: MigrationLinks, form: SummaryForm = 'full',
): CommandResult {
  const { fields, lines } = statsOf(outcome, form);
  const compensation = outcome.kind === 'cancelled' || outcome.kind === 'failed'
    ? outcome.compensationFailures : [];
  const warnings = outcome.kind === 'completed' ? outcome.warnings : [];
  return {
    exitCode: exitCodeOfOutcome(outcome),
    fields: {
      outcome: outcome.kind, ...links, vm: outcome.vm, source: outcome.source,
      target: outcome.target, ...(outcome.offline && { offline: true }), ...fields,
      ...(outcome.wasRebooted && { wasRebooted: true }),
      ...(outcome.torn === undefined ? {} : { torn: outcome.torn }),
      ...(outcome.kind === 'failed' ? { failure: outcome.failure, runsOn: outcome.runsOn } : {}),
      ...(outcome.kind === 'damaged' ? { exactness: outcome.exactness } : {}),
      ...(outcome.kind === 'cancelled' ? { by: outcome.by, runsOn: outcome.runsOn } : {}),
      ...(outcome.kind === 'completed' ? { wasOnTarget: outcome.wasOnTarget } : {}),
      ...(warnings.length > 0 ? { warnings } : {}),
      ...(compensation.length > 0 ? { compensationFailures: compensation } : {}),
    },
    lines: [
      ...headline(outcome), ...lines,
      ...(outcome.torn === undefined ? [] : [`  ${interruptionSentence(outcome.torn)}`]),
      ...warningLines(warnings),
      ...compensation.map(({ code, detail }) => `  left behind: ${code}: ${detail}`),
      ...(links.workflowUrl === null ? [] : [`  ${links.workflowUrl}`]),
    ],
  };
}
