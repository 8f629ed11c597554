/** `novacron rebalance`: proposes or runs the migrations that are worth their cost. */
import { Option } from 'commander';
import type { ResultOf } from '../../../client/definition.ts';
import { cancelRebalance, planRebalance, rebalance } from '../../../client/operations/placement.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { RebalancePlan, RebalanceStatus } from '../../../contracts/placement/rebalance.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { done, failureLines, table, type CommandResult } from '../../output.ts';

type Flags = Partial<Record<'plan' | 'apply' | 'cancel', boolean>>;

const percent = (share: number): string => `${(share * 100).toFixed(0)} %`;

const moveLines = ({ moves, imbalanceBefore, imbalanceAfter }: RebalancePlan): string[] => (
  moves.length === 0
    ? [`nothing to migrate: used memory differs by ${percent(imbalanceBefore)} between hosts`] : [
      ...table(['VM', 'FROM', 'TO', 'REASON'],
        moves.map(({ vm, source, target, reason }) => [vm, source, target, reason])),
      `used memory differs by ${percent(imbalanceBefore)} between hosts before, and by `
        + `${percent(imbalanceAfter)} after these migrations`,
    ]);

const remarks = ({ returns, violations, coolingDown }: RebalancePlan): string[] => [
  ...violations.map(({ vm, rule }) => `${vm} still breaks ${rule}`),
  ...(coolingDown.length === 0 ? [] : [`in their cooldown: ${coolingDown.join(', ')}`]),
  ...returns.map(({ vm, source, target }) => `${vm} can come home from ${source}, which reboots `
    + `it: novacron migrate ${vm} --to ${target}`),
];

function proposal(plan: RebalancePlan): CommandResult {
  const commands = plan.moves.map(({ vm, target }) => `  novacron migrate ${vm} --to ${target}`);
  return {
    exitCode: exitCodes.ok, fields: { ...plan },
    lines: [...moveLines(plan),
      ...(commands.length === 0 ? [] : ['nothing was started; use --apply, or:', ...commands]),
      ...remarks(plan)],
  };
}

async function follow(context: Context, run: ResultOf<typeof rebalance>): Promise<CommandResult> {
  let shown = -1;
  const onProgress = ({ moves, results: { length } }: RebalanceStatus): void => {
    const move = moves[length];
    if (move === undefined || length === shown) return;
    shown = length;
    context.world.stderr.write(`${length + 1}/${moves.length}: ${move.vm} to ${move.target}\n`);
  };
  const outcome = await context.untilInterrupted((signal) => run.wait({ onProgress, signal }));
  if (outcome === null) {
    return { exitCode: exitCodes.interrupted, fields: { outcome: 'running' },
      lines: ['the rebalancing continues; stop it with: novacron rebalance --cancel'] };
  }
  const { kind, failure, ...status } = outcome;
  const movedCount = status.results.filter((one) => one.failure === null).length;
  return {
    exitCode: failure === null ? exitCodes.ok : movedCount > 0 && kind === 'failed'
      ? exitCodes.moveFailed : exitCodeOfFailure(failure.code),
    fields: { outcome: kind, movedCount, ...status, ...(failure && { failure }) },
    lines: [...(failure === null || status.moves.length > 0 ? moveLines(status) : []),
      ...(status.moves.length === 0 ? [] : [`migrated ${movedCount} of ${status.moves.length}`]),
      ...(failure === null ? remarks(status) : failureLines(failure))],
  };
}

export function addRebalanceCommand(context: Context): void {
  context.offerWith(rebalance, async (input, { plan, apply, cancel }: Flags) => {
    if (plan) return proposal(await planRebalance.run(context, input));
    if (apply) return follow(context, await rebalance.run(context, input));
    if (!cancel) throw new CodedError('input/invalid', 'give --plan, --apply or --cancel');
    await cancelRebalance.run(context, {});
    return done({}, 'no further migration starts');
  })
    .addOption(new Option('--plan', 'print the proposal and start nothing').conflicts('apply'))
    .option('--apply', 'run the migrations, one after another')
    .addOption(new Option('--cancel', 'stop a running --apply').conflicts(['plan', 'apply']));
}
