/** `novacron migrate VM --to HOST --plan`: a dry run that estimates duration and downtime. */
import type { HostPlan } from '../../client/placement/plan-move.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import { formatRange, type DeadlineFit } from '../../contracts/forecast/forecast.ts';
import type { MigrationPolicy } from '../../contracts/migration.ts';
import type { LinkRate, MigrationPlan, SourceProbe } from '../../contracts/migration/plan.ts';
import type { MigrationForecast } from '../../contracts/migration/prediction.ts';
import { formatBytes, formatMillis } from '../../contracts/units.ts';
import { exitCodeOfPlan } from '../exit-codes.ts';
import type { CommandResult } from '../output.ts';

type Planned = Extract<MigrationPlan, { kind: 'planned' }>;

const unknown = 'not known';
const size = (value: number | null): string => value === null ? unknown : formatBytes(value);
const rate = (value: number): string => `${formatBytes(Math.max(0, Math.round(value)))}/s`;
const line = (name: string, text: string): string => `  ${name.padEnd(10)} ${text}`;

const ends: Readonly<Record<MigrationForecast, string>> = {
  'unknown': unknown,
  'ends': 'pre-copy converges',
  'ends-by-post-copy': 'by post-copy: rounds would not get short enough for the budget',
  'not-converging': 'it would be aborted: rounds never get short enough for the budget; allow '
    + '--post-copy when-needed, --throttle, or a longer --downtime-budget',
  'past-deadline': 'it would be aborted at its deadline',
};

const deadlineTexts: Readonly<Record<DeadlineFit, string>> = {
  'fits': 'met even if the path is as slow as its p10',
  'at-risk': 'at risk: missed if the path is as slow as its p10',
  'misses': 'missed even if the path is as fast as its p90',
};

function linkText({ bytesPerSecond, from, ageMs }: LinkRate): string {
  const when = from === 'measured' ? 'measured just now' : `seen ${formatMillis(ageMs)} ago`;
  return `${rate(bytesPerSecond)}, ${when}`;
}

function probeLines(survey: SourceProbe, policy: MigrationPolicy): string[] {
  const { memoryBytes, diskBytes, writes, link, sendBytesPerSecond, prediction } = survey;
  const { totalMs, totalRange, deadline, downtimeMs, outlook } = prediction;
  const budget = formatMillis(policy.downtimeBudgetMs);
  const kept = downtimeMs !== null && downtimeMs <= policy.downtimeBudgetMs ? 'kept' : 'not kept';
  return [
    line('to send', `memory ${size(memoryBytes)}, disks ${size(diskBytes)}`),
    line('written', writes === null ? unknown : `${rate(writes.dirtyBytesPerSecond)} of memory, `
      + `${formatBytes(writes.workingSetBytes)} in ${formatMillis(writes.watchedMs)}`),
    line('link', link === null ? unknown : linkText(link)
      + (sendBytesPerSecond === null ? '' : `; ${rate(sendBytesPerSecond)} of this memory`)),
    line('total', totalMs === null ? unknown : `about ${formatMillis(totalMs)}`),
    ...(totalRange ? [line('range', `${formatRange(totalRange)}, by the path's history`)] : []),
    ...(deadline ? [line('deadline', deadlineTexts[deadline])] : []),
    line('downtime', downtimeMs === null ? unknown
      : `about ${formatMillis(downtimeMs)}; the budget of ${budget} is ${kept}`),
    line('end', ends[outlook]),
    ...survey.gaps.map(({ code, detail }) => line('not known', `${code}: ${detail}`)),
  ];
}

const obstacleLines = ({ code, message, detail, remedy }: FailureReport): string[] => [
  line('refused', `${message} (${code}): ${detail}`), line('', remedy)];

function plannedLines(plan: Planned, policy: MigrationPolicy): string[] {
  const { vm, source, target, survey, obstacles, keptBytes, warnings = [] } = plan;
  return [
    `${vm} from ${source} to ${target}: dry run, nothing was migrated`,
    ...(survey === null ? [] : plan.offline
      ? [line('to send', `at most ${size(survey.diskBytes)} of files; the VM stays stopped`)]
      : probeLines(survey, policy)),
    ...(keptBytes === 0 ? [] : [line('kept', `${target} still has ${formatBytes(keptBytes)} of it: `
      + 'only what differs would be sent')]),
    ...warnings.map(({ code, detail }) => line('warning', `${code}: ${detail}`)),
    ...obstacles.flatMap(obstacleLines),
  ];
}

function linesOf(plan: HostPlan, policy: MigrationPolicy): readonly string[] {
  if (plan.kind === 'planned') return plannedLines(plan, policy);
  const { vm, source, target, migration, progress } = plan;
  const { etaMs = null, sendBytesPerSecond = 0, dirtyBytesPerSecond = 0, outlook } = progress ?? {};
  return [
    `${vm} is migrating from ${source} to ${target}: ${migration}`,
    line('left', etaMs === null ? unknown : `about ${formatMillis(etaMs)}`),
    line('sent', rate(sendBytesPerSecond)),
    line('written', rate(dirtyBytesPerSecond)),
    line('end', ends[outlook ?? 'unknown']),
    `  watch it with: novacron migration watch ${migration}`,
  ];
}

/** The exit code is the one that the migration would have. */
export function planResult(plan: HostPlan, policy: MigrationPolicy): CommandResult {
  const { kind, ...fields } = plan;
  return {
    exitCode: exitCodeOfPlan(plan),
    fields: { outcome: kind, ...fields },
    lines: linesOf(plan, policy),
  };
}
