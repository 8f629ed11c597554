/** `novacron rebalance`: proposes or runs the migrations that are worth their cost. */
import { Option } from 'commander';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import type { RebalancePlan, RebalanceStatus } from '../../../contracts/placement/rebalance.ts';
import type { RebalanceOptions } from '../../../client/placement/placement.ts';
import type { Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { failureLines, table } from '../../output.ts';
import type { CommandResult } from '../../output.ts';
import { untilInterrupted } from '../../watch.ts';
import { withPolicyOptions } from '../migrate.ts';
import { policyOption } from './labels.ts';

type Flags = RebalanceOptions & Partial<Record<'plan' | 'apply' | 'cancel', boolean>>;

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

async function propose(context: Context, options: RebalanceOptions): Promise<CommandResult> {
  const plan = await context.client.placement.planRebalance(options);
  const commands = plan.moves.map(({ vm, target }) => `  novacron migrate ${vm} --to ${target}`);
  return {
    exitCode: exitCodes.ok, fields: { ...plan },
    lines: [...moveLines(plan),
      ...(commands.length === 0 ? [] : ['nothing was started; use --apply, or:', ...commands]),
      ...remarks(plan)],
  };
}

async function run(context: Context, options: RebalanceOptions): Promise<CommandResult> {
  let shown = -1;
  const onProgress = ({ moves, results: { length } }: RebalanceStatus): void => {
    const move = moves[length];
    if (move === undefined || length === shown) return;
    shown = length;
    context.world.stderr.write(`${length + 1}/${moves.length}: ${move.vm} to ${move.target}\n`);
  };
  const outcome = await untilInterrupted(context,
    (signal) => context.client.placement.rebalance({ ...options, onProgress, signal }));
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

async function rebalance(
  context: Context, { plan, apply, cancel, ...options }: Flags,
): Promise<CommandResult> {
  if (plan === true) return propose(context, options);
  if (apply === true) return run(context, options);
  if (cancel !== true) throw new CodedError('input/invalid', 'give --plan, --apply or --cancel');
  await context.client.placement.cancelRebalance();
  return { exitCode: exitCodes.ok, fields: {}, lines: ['no further migration starts'] };
}

export const withRebalanceOptions = (command: Command): Command => withPolicyOptions(command
  .option('--limit <count>', 'maximum number of migrations; default: 20')
  .option('--cooldown <time>', 'how long a VM stays after a migration; default: 30min')
  .addOption(policyOption('policy for the VMs that name none'))
  .option('--bandwidth <rate>', 'limit for each migration, e.g. 100MB, or none'));

export function addRebalanceCommand(program: Command, context: Context): void {
  context.act(withRebalanceOptions(program.command('rebalance')
    .description('migrate VMs to hosts that suit their rules and policies better')
    .addOption(new Option('--plan', 'print the proposal and start nothing').conflicts('apply'))
    .option('--apply', 'run the migrations, one after another')
    .addOption(new Option('--cancel', 'stop a running --apply').conflicts(['plan', 'apply']))),
  (flags: Flags) => rebalance(context, flags));
}
