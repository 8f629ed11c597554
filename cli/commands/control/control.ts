/** `novacron control …`: lists and removes control machines, and moves one to PostgreSQL. */
import type { Command } from 'commander';
import { toleranceText, toleratedLossCount } from '../../../contracts/status/control-plane.ts';
import type { Promotion } from '../../../infra/cluster/control/promotion.ts';
import { readDurationMs, readHostName, type Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { unaudited } from '../../offer.ts';
import { done, table, type CommandResult } from '../../output.ts';
import { controlLines, openMachine, reporter } from '../cluster.ts';

const interrupted: CommandResult = {
  exitCode: exitCodes.interrupted, fields: {},
  lines: ['', 'interrupted; repeat the command to complete it'],
};

async function list(context: Context): Promise<CommandResult> {
  const machine = await openMachine(context, {});
  const { isComplete, readOverview } = await import('../../../infra/cluster/control/overview.ts');
  const machines = await readOverview(machine);
  const tolerated = toleratedLossCount(machines.length, machines.filter(isComplete).length);
  const isDegraded = machines.flatMap(({ ledger, database, etcd }) => [ledger, database, etcd])
    .some((state) => ['down', 'unknown', 'catching up'].includes(state))
    || tolerated < toleratedLossCount(machines.length, machines.length);
  return {
    exitCode: isDegraded ? exitCodes.degraded : exitCodes.ok,
    fields: { machines, toleratedLossCount: tolerated },
    lines: [
      ...table(['MACHINE', 'ADDRESS', 'LEDGER', 'DATABASE', 'ETCD'], machines.map(
        ({ name, address, ledger, database, etcd }) => [name, address, ledger, database, etcd])),
      '', `At present ${toleranceText(tolerated)}.`,
    ],
  };
}

async function remove(context: Context, text: string): Promise<CommandResult> {
  const [name, machine] = [readHostName(text), await openMachine(context, {})];
  const { removeMachine } = await import('../../../infra/cluster/control/removal.ts');
  return await context.untilInterrupted(async () => {
    await removeMachine(machine, name, reporter(context));
    return done({ removed: name }, `${name} is removed from the control plane, and stays a host.`,
      'If it still exists, run `novacron join TOKEN` on it to end its control services.',
      ...controlLines(machine));
  }) ?? interrupted;
}

function promotionLines({ state, openWorkflows, historiesDir }: Promotion): string[] {
  const next = 'To add a control machine, run `novacron join-token --control`.';
  if (state === 'unneeded') return ['The control plane is on PostgreSQL already.', next];
  if (state === 'promoted') {
    return ['The control plane is on PostgreSQL.', ...historiesDir === null ? []
      : [`The histories of earlier workflows are in ${historiesDir}.`], next];
  }
  return ['This command would:',
    '  take a backup, and upgrade this machine if that is due',
    '  start etcd and PostgreSQL, and move the audit log and the drill reports there',
    ...historiesDir === null ? [] : [
      `  save the histories of closed workflows in ${historiesDir}`,
      ...openWorkflows.map((id) => `  wait for the workflow ${id}`),
      '  start a new Temporal with the schedules, consistency groups and cloud standbys',
    ]];
}

async function promote(
  context: Context, options: { readonly plan?: true; readonly wait: string },
): Promise<CommandResult> {
  const waitMs = readDurationMs({ text: options.wait, option: '--wait', bareUnit: 's' });
  const machine = await openMachine(context, {});
  const { promoteCluster } = await import('../../../infra/cluster/control/promotion.ts');
  const result = await context.untilInterrupted(() => promoteCluster(
    machine, { isPlan: options.plan === true, waitMs, report: reporter(context) }));
  return result === null ? interrupted : done({ ...result }, ...promotionLines(result));
}

export function addControlCommands(program: Command, context: Context): void {
  const control = program.command('control')
    .description('manage the control machines; run these on one of them');
  context.act(unaudited(control.command('list'))
    .description('show their parts in the ledger and the database; exit code 9 if one is down'),
  () => list(context));
  context.act(control.command('remove <name>')
    .description('take a machine out of the control plane, whether it runs or not'),
  (name: string) => remove(context, name));
  context.act(unaudited(control.command('promote'))
    .description('move the control plane from SQLite to PostgreSQL, so that it can grow')
    .option('--plan', 'show the steps, and change nothing')
    .option('--wait <time>', 'how long to wait for running workflows', '30min'),
  (options: Parameters<typeof promote>[1]) => promote(context, options));
}
