/** `novacron vm import` and `novacron vm export`. */
import type { Command } from 'commander';
import { stringify } from 'yaml';
import { CodedError } from '../../../contracts/failures.ts';
import type { ImportPlan } from '../../../client/vm-import/imports.ts';
import { absolutePath } from '../../../lib/input-file.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { interruptSignal } from '../../interruption.ts';
import { printable, type CommandResult } from '../../output.ts';
import { lifecycle } from './lifecycle.ts';

interface ImportFlags {
  readonly fromLibvirt?: string;
  readonly grace?: string;
  readonly dryRun?: boolean;
  readonly name?: string;
  readonly host?: string;
  readonly cpuModel?: string;
  readonly segment?: readonly string[];
  readonly source?: readonly string[];
  readonly allow?: readonly string[];
  readonly leaveOut?: boolean;
  readonly start: boolean;
}

const collect = (value: string, earlier: readonly string[] = []): string[] => [...earlier, value];

/** Comments, so that the whole output of a dry run is a spec file. */
const differenceLines = ({ changed, leftOut }: ImportPlan): string[] => [
  ...changed.map(({ item, reason }) => `# changed: ${item}: ${reason}`),
  ...leftOut.map(({ item, reason, needsConsent }) =>
    `# left out: ${item}: ${reason}${needsConsent ? ' (needs --leave-out)' : ''}`),
].map((line) => line.replace(/\s+/g, ' '));

const copyControl = ({ world }: Context) => ({
  signal: interruptSignal(world),
  onCopy: (file: string): void => world.stderr.write(`copying ${printable(file)}\n`),
});

async function importVm(
  context: Context, file: string | undefined, flags: ImportFlags,
): Promise<CommandResult> {
  const { fromLibvirt: domain, grace } = flags;
  if ((file === undefined) === (domain === undefined) || (file !== undefined && grace)) {
    throw new CodedError('input/invalid', 'name either a file, or a domain with --from-libvirt, '
      + 'which alone takes --grace');
  }
  const absolute = (path: string): string => absolutePath(path, context.world.workingDirectory);
  const sources = Object.fromEntries((flags.source ?? []).map((text) => {
    const [, name, path] = /^([^=]+)=(.+)$/.exec(text) ?? [];
    if (name && path) return [name, path === 'none' ? path : absolute(path)];
    throw new CodedError('input/invalid', `--source ${text}: write NAME=FILE, e.g. vda=web.qcow2`);
  }));
  const segments = Object.fromEntries((flags.segment ?? []).map((text) => {
    const [, network = '*', segment = text] = /^(.+)=(.*)$/s.exec(text) ?? [];
    return [network, segment];
  }));
  const { name, cpuModel, host, start, leaveOut } = flags;
  const choices = { name, cpuModel, sources, segments };
  const { vms } = context.client;
  let plan = await (domain === undefined ? vms.planImport(absolute(file ?? ''), choices)
    : vms.planDomainImport(domain, choices));
  if (flags.dryRun === true) {
    return { exitCode: exitCodes.ok, fields: { ...plan },
      lines: [...stringify(plan.spec).trimEnd().split('\n'), ...differenceLines(plan)] };
  }
  const onStep = (step: string): void => context.world.stderr.write(`${printable(step)}\n`);
  const result = await lifecycle(context, async (more) => {
    const options = {
      ...choices, ...more, ...copyControl(context), host, start, leaveOut,
      allow: flags.allow?.map(absolute), onWaiting: () => onStep('creating the VM from the copies'),
    };
    const imported = await (domain === undefined ? vms.import(absolute(file ?? ''), options)
      : vms.importDomain(domain, { ...options, grace, onStep }));
    // The files may have added to the lists.
    plan = imported;
    return imported;
  });
  if (result.exitCode !== exitCodes.ok) return result;
  const differences = differenceLines(plan).map((line) => line.slice(2));
  return { ...result, lines: [...differences, ...result.lines, ...domain === undefined ? []
    : [`the domain ${domain} is shut off and without autostart; do not start it again`]] };
}

async function exportVm(context: Context, vm: string, folder: string): Promise<CommandResult> {
  const exported = await context.client.vms.export(
    vm, absolutePath(folder, context.world.workingDirectory), copyControl(context));
  return { exitCode: exitCodes.ok, fields: { ...exported }, lines: [
    `${exported.vm} is exported. Before \`virsh define ${exported.domain}\`:`,
    ...exported.notes.map((note) => `  ${note}`)] };
}

export function addImportCommands(vm: Command, context: Context): void {
  context.act(vm.command('import [file]')
    .description('create a VM from a libvirt domain, a Proxmox configuration, an OVF or an OVA')
    .option('--from-libvirt <domain>', 'copy a local domain while it runs, then reboot it here')
    .option('--grace <time>', 'time for that domain to shut down; default: 5min')
    .option('--dry-run', 'print the spec and what would change; needs no cluster and no disks')
    .option('--name <name>', "name of the VM; default: the file's")
    .option('--host <host>', 'host on this machine to create it on')
    .option('--segment <[network=]segment>', 'segment for one network, or for all', collect)
    .option('--source <name=file>', 'file for a disk, nvram or tpm; none leaves it out', collect)
    .option('--allow <folder>', 'a further folder that disks may be read from', collect)
    .option('--cpu-model <model>', "replace the file's CPU model and flags")
    .option('--leave-out', 'import it without the devices that NovaCron lacks')
    .option('--no-start', 'leave it stopped'),
  (file: string | undefined, flags: ImportFlags) => importVm(context, file, flags));
  context.act(vm.command('export <vm> <folder>')
    .description("write a stopped VM's disks and a libvirt domain into a new folder, on its host"),
  (name: string, folder: string) => exportVm(context, name, folder));
}
