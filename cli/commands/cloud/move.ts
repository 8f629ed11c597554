/** The parts of `novacron migrate` for a source or target in a cloud. */
import { formatCost, formatUsd, type CostEstimate } from '../../../contracts/cloud/cost.ts';
import type { WholeDiskStep } from '../../../contracts/cloud/downtime.ts';
import type { CloudMovePlan, CloudMoveReport } from '../../../contracts/cloud/move.ts';
import type { TransferStats } from '../../../contracts/migration.ts';
import { formatBytes, formatMillis } from '../../../contracts/units.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import type { CommandResult } from '../../output.ts';

const line = (label: string, text: string): string => `  ${label.padEnd(10)} ${text}`;

const costLines = (cost: CostEstimate): string[] => [
  line('cost', `first month ${formatCost(cost)}`),
  line('prices', cost.prices.join('; ') || 'none are known'),
];

const stepText = (one: WholeDiskStep): string =>
  `plus ${formatMillis(one.durationMsMin)} to ${formatMillis(one.durationMsMax)} while ${
    one.step} (${formatBytes(one.diskBytes)} at an assumed ${
    formatBytes(one.bytesPerSecondMin)}/s to ${formatBytes(one.bytesPerSecondMax)}/s)`;

const guestCopyTexts = {
  inspect: 'not checked yet: a helper guest inspects the first copy of its disks',
  prepare: 'not checked yet: a helper guest prepares a copy, which adds to the downtime',
};

export function cloudPlanResult(plan: CloudMovePlan): CommandResult {
  const { vm, from, to, repository, instanceType, cost, guestChanges, notes, obstacles } = plan;
  const { nextChoices = [], wholeDiskSteps = [] } = plan;
  return {
    exitCode: obstacles[0] === undefined ? exitCodes.ok : exitCodeOfFailure(obstacles[0].code),
    fields: { outcome: 'planned', ...plan },
    lines: [
      `${vm} from ${from} to ${to}: dry run, nothing was migrated`,
      line('method', `disk rounds through ${repository}, a shutdown and a boot`),
      ...(instanceType === null ? [] : [line('instance', instanceType)]), ...costLines(cost),
      ...nextChoices.map((next) =>
        line('or else', `${next.instanceType}, first month ${formatUsd(next.cost.totalUsd)}`)),
      line('downtime', 'a shutdown, the last changes and a boot'),
      ...wholeDiskSteps.map((step) => line('', stepText(step))),
      ...(plan.guestCopy === undefined ? [] : [line('guest', guestCopyTexts[plan.guestCopy])]),
      ...guestChanges.map((change) => line('to prepare', change)),
      ...notes.map((note) => line('note', note)),
      ...obstacles.flatMap(({ code, detail, remedy }) =>
        [line('refused', `${code}: ${detail}`), line('', remedy)]),
    ],
  };
}

export function cloudStats(figures: TransferStats, report: CloudMoveReport) {
  const { totalMs, downtimeMs, rounds } = figures;
  const { instance, bytesSent, changedBytes, cost, notes } = report;
  return {
    fields: { totalMs, downtimeMs, rounds, ...report },
    lines: [
      ...(instance === null ? [] : [line('instance', `${instance.id}, ${
        instance.instanceType}, address ${instance.privateAddress ?? 'unknown'}`)]),
      line('total', `${formatMillis(totalMs)}, ${rounds} rounds, ${
        formatBytes(bytesSent)} sent for ${formatBytes(changedBytes)} of data`),
      line('downtime', `${formatMillis(downtimeMs)}, from the shutdown until it was connected`),
      ...costLines(cost), ...notes.map((note) => line('note', note)),
    ],
  };
}
