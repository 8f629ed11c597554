/** `novacron vm edit`, `resize`, `history`, `reboot`, `reset` and `logs`. */
import { stripVTControlCharacters } from 'node:util';
import type { Command } from 'commander';
import { parse, stringify } from 'yaml';
import { CodedError } from '../../../contracts/failures.ts';
import { formatBytes } from '../../../contracts/units.ts';
import type { EditVmOptions, StopVmOptions, VmRequestOptions } from '../../../client/vms.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { table, type CommandResult } from '../../output.ts';
import { lifecycle } from './lifecycle.ts';

/** `FIELD=VALUE`. Lists and groups are YAML; an empty value removes the field. */
function changeOf(text: string): [string, unknown] {
  const [, path, value = ''] = /^([^=]+)=(.*)$/s.exec(text) ?? [];
  try {
    if (path === undefined) throw new Error('write FIELD=VALUE, e.g. memory=4G');
    return [path, /^([[{]|(true|false|null|)$)/.test(value) ? parse(value) : value];
  } catch (error) {
    throw new CodedError('input/invalid', `${text}: ${(error as Error).message.split('\n')[0]}`);
  }
}

async function logs(context: Context, vm: string, isQemu: boolean): Promise<CommandResult> {
  const found = await context.client.vms.logs(vm);
  const text = stripVTControlCharacters(isQemu ? found.qemu : found.console);
  return { exitCode: exitCodes.ok, fields: { vm, ...found },
    lines: text === '' ? [] : text.replaceAll('\r', '').trimEnd().split('\n') };
}

async function history(context: Context, vm: string): Promise<CommandResult> {
  const versions = await context.client.vms.history(vm);
  const shown = (field: string, value: unknown): string => (value === null ? '-'
    : typeof value === 'number' && field.endsWith('Bytes') ? formatBytes(value)
      : stringify(value, { collectionStyle: 'flow', lineWidth: 0 }).trim());
  return { exitCode: exitCodes.ok, fields: { vm, versions }, lines: versions.length === 0
    ? [`${vm} has the spec that it was created with`]
    : table(['VERSION', 'TIME', 'FIELD', 'FROM', 'TO'], versions.flatMap(
      ({ version, atMs, changes }) => changes.map(({ field, from, to }) => [String(version),
        new Date(atMs).toISOString(), field, shown(field, from), shown(field, to)]))) };
}

export function addEditCommands(vm: Command, context: Context): void {
  const { act, client } = context;
  const requested = (command: Command): Command =>
    command.option('--request <id>', 'request id; repeating it starts nothing new');
  const graceful = (command: Command): Command =>
    requested(command).option('--grace <time>', 'time for the guest to shut down', '60s');
  const editing = (command: Command): Command =>
    graceful(command).option('--restart', 'restart a running VM if the change needs it');
  const edit = (name: string, changes: Record<string, unknown>, options: EditVmOptions) =>
    lifecycle(context, (more) => client.vms.edit(name, changes, { ...options, ...more }));
  act(editing(vm.command('edit <vm> <field=value...>'))
    .description('change its spec, e.g. memory=4G (docs/guides/change-vms.md)'),
  async (name: string, texts: string[], options: EditVmOptions) =>
    edit(name, Object.fromEntries(texts.map(changeOf)), options));
  act(editing(vm.command('resize <vm> <disk> <size>')).description('grow a local disk'),
    async (name: string, disk: string, size: string, options: EditVmOptions) => {
      const { disks } = (await client.vms.get(name)).entry.spec;
      if (disks.some((one) => one.name === disk)) {
        return edit(name, { [`disks.${disk}.size`]: size }, options);
      }
      throw new CodedError('input/invalid',
        `${name} has no disk ${disk}, only ${disks.map((one) => one.name).join(', ') || 'none'}`);
    });
  act(vm.command('history <vm>').description('list the latest versions of its spec'),
    (name: string) => history(context, name));
  act(graceful(vm.command('reboot <vm>')).description('shut a VM down and boot it again'),
    (name: string, options: StopVmOptions) =>
      lifecycle(context, (more) => client.vms.reboot(name, { ...options, ...more })));
  act(requested(vm.command('reset <vm>')).description('power a VM off at once and boot it again'),
    (name: string, options: VmRequestOptions) =>
      lifecycle(context, (more) => client.vms.reboot(name, { ...options, ...more, grace: 0 })));
  act(vm.command('logs <vm>').description("print the end of a VM's serial console")
    .option('--qemu', "print QEMU's log instead"),
  (name: string, { qemu }: { qemu?: boolean }) => logs(context, name, qemu === true));
}
