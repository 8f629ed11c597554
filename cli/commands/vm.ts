/** `novacron vm …`: list and show VMs, manage their life cycle, attach to their consoles. */
import type { Command } from 'commander';
import { epochText } from '../../contracts/epoch.ts';
import { CodedError } from '../../contracts/failures.ts';
import { hardwareWords } from '../../contracts/guest/hardware.ts';
import { formatBytes } from '../../contracts/units.ts';
import type { StopVmOptions, VmRequestOptions } from '../../client/vms.ts';
import { readVmName } from '../context.ts';
import type { Context } from '../context.ts';
import { explainEntry, explanationLines } from '../../client/diagnosis/explain.ts';
import { exitCodes } from '../exit-codes.ts';
import { table } from '../output.ts';
import type { CommandResult } from '../output.ts';
import { addConsoleCommand } from './guest/console.ts';
import { addEditCommands } from './guest/edit.ts';
import { addImportCommands } from './guest/import.ts';
import { lifecycle } from './guest/lifecycle.ts';
import { addSnapshotCommands } from './guest/snapshot.ts';
import { addVmLabelCommand, labelsText, placementLines } from './placement/labels.ts';
import { addReprotectCommand } from './reprotect.ts';
import { addConnectCommand } from './restore/restore.ts';
import { addCreateOptions, creationOf } from './vm-create.ts';
import type { CreateOptions } from './vm-create.ts';

async function list(context: Context): Promise<CommandResult> {
  const vms = await context.client.vms.list();
  return {
    exitCode: exitCodes.ok,
    fields: { vms: vms.map(({ entry: _entry, hostSilentSinceMs: _since, ...row }) => row) },
    lines: vms.length === 0 ? ['no VMs; create one with `novacron vm create`'] : table(
      ['VM', 'STATE', 'HOST', 'VCPUS', 'MEMORY', 'EPOCH'],
      vms.map(({ vm, state, host, vcpuCount, memoryBytes, epoch, entry }) => [vm, state,
        host ?? entry.cloud?.cloud ?? '-',
        String(vcpuCount), formatBytes(memoryBytes), epochText(epoch)])),
  };
}

async function show(context: Context, text: string, isSpecOnly: boolean): Promise<CommandResult> {
  const { vm, state, host, entry, hostSilentSinceMs } = await context.client.vms.get(text);
  const { spec } = entry;
  const silence = host === null || hostSilentSinceMs === null
    ? null : { host, sinceMs: hostSilentSinceMs };
  const explanation = explainEntry(entry, silence);
  return {
    exitCode: exitCodes.ok,
    fields: { vm, state, entry, hostSilentSinceMs },
    lines: isSpecOnly ? JSON.stringify(spec, null, 2).split('\n') : [
      ...(silence === null ? [explanation.state]
        : explanationLines({ explanation, nowMs: context.world.now() })),
      `  ${spec.vcpuCount} vCPUs, ${formatBytes(spec.memoryBytes)}, ${spec.machineType}, `
        + `${spec.cpuModel}, failover ${spec.failover}${spec.autonomy ? ', autonomy local' : ''}`,
      ...(spec.labels === undefined ? [] : [`  labels: ${labelsText(spec.labels)}`]),
      ...placementLines(spec.placement),
      ...(hardwareWords(spec).length === 0 ? [] : [`  ${hardwareWords(spec).join(', ')}`]),
      ...spec.disks.map((disk) => `  ${disk.cdrom ? 'CD-ROM' : 'disk'} ${disk.name}: `
        + `${disk.bus === undefined ? '' : `${disk.bus}, `}${disk.format}, `
        + `${formatBytes(disk.sizeBytes)}, on ${disk.volume === 'local' ? entry.diskHolder
          : `volume ${disk.volume.name} at ${disk.volume.server.name}`}`),
      ...spec.nics.map((nic) => `  nic ${nic.name}: ${nic.address ?? 'DHCP'} `
        + `${nic.macAddress} on ${nic.segment}`),
      ...(entry.migration === null ? [] : [`  latest migration: ${entry.migration}`]),
      ...(silence === null ? [`  last entry: ${entry.cause}`] : []),
    ],
  };
}

async function create(
  context: Context, name: string | undefined, given: CreateOptions,
): Promise<CommandResult> {
  const [spec, options] = await creationOf(context, name, given);
  return lifecycle(context, (more) => context.client.vms.create(spec, { ...options, ...more }));
}

async function remove(
  context: Context, vm: string, { yes, ...options }: VmRequestOptions & { readonly yes?: boolean },
): Promise<CommandResult> {
  if (yes !== true) {
    throw new CodedError('input/invalid',
      `this deletes the disks of ${readVmName(vm)}; confirm with --yes`);
  }
  return lifecycle(context, (more) => context.client.vms.delete(vm, { ...options, ...more }));
}

async function resolve(
  context: Context, vm: string,
  { accept, cold, ...options }: VmRequestOptions & { accept?: boolean; cold?: boolean },
): Promise<CommandResult> {
  if ((accept === true) === (cold === true)) {
    throw new CodedError('input/invalid',
      `choose how to resolve ${readVmName(vm)}: --accept or --cold`);
  }
  const choice = cold === true ? 'cold' : 'accept';
  return lifecycle(context, (more) =>
    context.client.vms.resolve(vm, { choice, ...options, ...more }));
}

export function addVmCommands(program: Command, context: Context): void {
  const { act, client } = context;
  const vm = program.command('vm').description('create, start, stop and inspect VMs');
  const requestOption = ['--request <id>',
    'request id; repeating it starts nothing new'] as const;
  act(vm.command('list').description('list all VMs with host and state'), () => list(context));
  act(vm.command('show <vm>').description('show a VM\'s host, state and spec')
    .option('--spec', 'print only the stored spec, as a spec file'),
  (name: string, options: { spec?: boolean }) => show(context, name, options.spec === true));
  act(addCreateOptions(vm.command('create [name]'))
    .description('create a VM from an image or a spec file (docs/reference/vm-spec.md)')
    .option(...requestOption),
  (name: string | undefined, options: CreateOptions) => create(context, name, options));
  addImportCommands(vm, context);
  act(vm.command('start <vm>').description('boot a VM on its host').option(...requestOption),
    (name: string, options: VmRequestOptions) =>
      lifecycle(context, (more) => client.vms.start(name, { ...options, ...more })));
  act(vm.command('stop <vm>').description('shut a VM down')
    .option('--grace <time>', 'time for the guest to shut down; 0 powers it off', '60s')
    .option(...requestOption),
  (name: string, options: StopVmOptions) =>
    lifecycle(context, (more) => client.vms.stop(name, { ...options, ...more })));
  act(vm.command('delete <vm>').description('delete a VM and its disks')
    .option('--yes', 'confirm that the disks are deleted')
    .option('--destroyed', 'its edge host is destroyed or wiped; do not wait for it')
    .option(...requestOption),
  (name: string, options: { yes?: boolean; request?: string }) => remove(context, name, options));
  addEditCommands(vm, context);
  addSnapshotCommands(vm, context);
  addVmLabelCommand(vm, context);
  addConnectCommand(vm, context);
  addReprotectCommand(vm, context);
  act(vm.command('resolve <vm>')
    .description('resolve a VM that a migration left damaged, and delete its source image')
    .option('--accept', 'resume it with its current memory')
    .option('--cold', 'boot it from its disk').option(...requestOption),
  (name: string, options: { accept?: boolean; cold?: boolean; request?: string }) =>
    resolve(context, name, options));
  addConsoleCommand(vm, context);
}
