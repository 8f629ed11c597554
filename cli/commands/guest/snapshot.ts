/** `novacron vm snapshot …` and `novacron vm clone`. */
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import { pointText } from '../../../contracts/replication/restore.ts';
import type { CloneOptions } from '../../../client/restore/restores.ts';
import type { RevertOptions, SnapshotSource } from '../../../client/restore/snapshots.ts';
import { readVmName, type Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { table, type CommandResult } from '../../output.ts';
import { untilInterrupted } from '../../watch.ts';
import { followRestore } from '../restore/restore.ts';

async function create(
  context: Context, vm: string, name: string, options: { readonly request?: string },
): Promise<CommandResult> {
  context.world.stderr.write('snapshot: waiting for the point; Ctrl-C leaves it running\n');
  const outcome = await untilInterrupted(context,
    (signal) => context.client.snapshots.create(vm, name, { ...options, signal }));
  return outcome === null ? { exitCode: exitCodes.interrupted, fields: {}, lines: [] }
    : { exitCode: exitCodes.ok, fields: { ...outcome, name },
      lines: [`${vm} has the snapshot ${name}`] };
}

async function list(context: Context, vm: string, options: SnapshotSource): Promise<CommandResult> {
  const snapshots = await context.client.snapshots.list(vm, options);
  return { exitCode: exitCodes.ok, fields: { vm, snapshots }, lines: snapshots.length === 0
    ? [`no snapshots; take one with \`novacron vm snapshot create ${vm} NAME\``]
    : table(['SNAPSHOT', 'CREATED', 'REPOSITORY', 'POINT'], snapshots.map((one) =>
      [one.name, new Date(one.createdAtMs).toISOString(), one.repository, pointText(one)])) };
}

export function addSnapshotCommands(vm: Command, context: Context): void {
  const { act, client } = context;
  const snapshot = vm.command('snapshot').description('keep recovery points under names');
  const requested = (command: Command): Command =>
    command.option('--request <id>', 'request id; repeating it starts nothing new');
  const booting = (command: Command): Command =>
    requested(command).option('--wait', 'wait until the disks no longer need the repository');
  const from = ['--from <repository>', 'default: the repository that protects the VM'] as const;
  act(requested(snapshot.command('create <vm> <name>'))
    .description('take a point of a protected VM, and keep it until it is deleted'),
  (name: string, label: string, options: { request?: string }) =>
    create(context, name, label, options));
  act(snapshot.command('list <vm>').description("list a VM's snapshots").option(...from),
    (name: string, options: SnapshotSource) => list(context, name, options));
  act(booting(snapshot.command('revert <vm> <name>'))
    .description('shut a VM down and boot it from a snapshot')
    .option('--grace <time>', 'time for the guest to shut down', '60s')
    .option('--yes', 'confirm that its disks are replaced'),
  async (name: string, label: string, { yes, ...options }: RevertOptions & { yes?: boolean }) => {
    if (yes !== true) {
      throw new CodedError('input/invalid', `this replaces the disks of ${readVmName(name)}; `
        + 'confirm with --yes, or boot a copy with `novacron vm clone --snapshot`');
    }
    return followRestore(context, options,
      (more) => client.snapshots.revert(name, label, { ...options, ...more }));
  });
  act(snapshot.command('delete <vm> <name>').option(...from)
    .description('delete a snapshot; retention then removes its point'),
  async (name: string, label: string, options: SnapshotSource) => ({
    exitCode: exitCodes.ok, fields: { ...await client.snapshots.delete(name, label, options) },
    lines: [`the snapshot ${label} of ${name} is deleted`],
  }));
  act(booting(vm.command('clone <vm> <name>'))
    .description('boot a disconnected copy of a protected VM')
    .option('--snapshot <name>', 'default: the VM as it is now')
    .option('--host <host>', 'default: the best host'),
  (name: string, as: string, options: CloneOptions) => followRestore(context, { ...options, as },
    (more) => client.restores.clone(name, as, { ...options, ...more })));
}
