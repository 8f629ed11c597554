/** Markdown summary of a migration for Temporal's UI. Pure. */
import type {
  MigrationOutcome, MigrationStatus, SessionProgress,
} from '../../contracts/migration.ts';
import { interruptionSentence } from '../../contracts/migration/interrupted-switchover.ts';
import { formatBytes } from '../../contracts/units.ts';
import { whereItRuns } from '../../contracts/migration/vm-location.ts';

const milliseconds = (value: number): string =>
  value >= 10_000 ? `${Math.round(value / 1000)} s` : `${Math.round(value)} ms`;

function outcomeText(outcome: MigrationOutcome): string {
  switch (outcome.kind) {
    case 'completed':
      if (outcome.wasOnTarget) return `**completed**: \`${outcome.vm}\` was already there`;
      if (outcome.offline) {
        return `**completed**: \`${outcome.vm}\` is stopped on \`${outcome.target}\`, `
          + `${formatBytes(outcome.figures.bytesOnWire)} on the wire`;
      }
      return `**completed**: \`${outcome.vm}\` runs on \`${outcome.target}\`, epoch `
        + `${outcome.epochBefore} → ${outcome.epochAfter}, downtime `
        + `${milliseconds(outcome.figures.downtimeMs)}, total `
        + `${milliseconds(outcome.figures.totalMs)}, `
        + `${formatBytes(outcome.figures.bytesOnWire)} on the wire, `
        + `${outcome.figures.rounds} rounds`;
    case 'cancelled':
      return `**cancelled** by ${outcome.by}: \`${outcome.vm}\` stays on `
        + `\`${outcome.runsOn ?? outcome.source ?? 'its host'}\``
        + (outcome.wasRebooted ? ', where it was rebooted' : '');
    case 'damaged':
      return `**damaged**: \`${outcome.vm}\` is paused on \`${outcome.target}\`: `
        + `${outcome.exactness.detail}. Both images are kept; decide with `
        + `\`novacron vm resolve ${outcome.vm} --accept\` or \`--cold\`.`;
    case 'failed':
      return `**failed**: ${outcome.failure.message} (\`${outcome.failure.code}\`): `
        + `${outcome.failure.detail}. ${outcome.failure.remedy} `
        + `The VM ${whereItRuns(outcome)}.`;
  }
}

const rate = (bytesPerSecond: number): string => `${formatBytes(Math.round(bytesPerSecond))}/s`;

/** Statistics from the last progress poll. */
function statsOf(progress: SessionProgress): readonly string[] {
  const { round, paused, bytesDone, bytesPlanned, diskBytesDone, diskBytesTotal } = progress;
  const estimates = [
    ...(progress.etaMs === null ? [] : [`${milliseconds(progress.etaMs)} left`]),
    ...(progress.estimatedDowntimeMs === null ? []
      : [`estimated downtime ${milliseconds(progress.estimatedDowntimeMs)}`]),
  ];
  return [
    ...(diskBytesTotal === 0 ? []
      : [`disks: ${formatBytes(diskBytesDone)} of ${formatBytes(diskBytesTotal)}`]),
    `round ${round}${paused ? ' (paused)' : ''}, `
    + `${formatBytes(bytesDone)} of ${formatBytes(bytesPlanned)}, `
    + `${formatBytes(progress.bytesOnWire)} on the wire, `
    + `${rate(progress.sendBytesPerSecond)} sent, ${rate(progress.dirtyBytesPerSecond)} dirtied`,
    ...(estimates.length === 0 ? [] : [`at the last poll: ${estimates.join(', ')}`]),
    ...(progress.convergence === '' ? [] : [`convergence: ${progress.convergence}`]),
  ];
}

/** The interrupted switchovers, if any. */
const interruptionText = ({ torn }: Pick<MigrationStatus, 'torn'>): readonly string[] =>
  (torn === undefined ? [] : [interruptionSentence(torn)]);

/** The state, the statistics and the current wait. */
export function currentDetails(status: MigrationStatus): string {
  const { vm, source, target, phase, percent, progress, waitingFor, outcome, lastRefusal } = status;
  const lines = [`\`${vm}\`: \`${source ?? '?'}\` → \`${target}\``];
  if (outcome !== null) {
    return [...lines, outcomeText(outcome), ...interruptionText(status)].join('\n\n');
  }
  lines.push(`phase **${phase}**, ${percent} %`, ...interruptionText(status));
  if (progress !== null) lines.push(...statsOf(progress));
  if (lastRefusal !== undefined) lines.push(`refused (${lastRefusal.code}): ${lastRefusal.detail}`);
  if (waitingFor !== null) lines.push(`waiting for ${waitingFor.what}`);
  return lines.join('\n\n');
}
