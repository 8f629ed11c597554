/** `novacron files ls` and `novacron files get`. */
import type { Command } from 'commander';
import { exclusionText } from '../../../client/diagnosis/replication-text.ts';
import type { FilesOptions, FilesSource } from '../../../client/recovery/files.ts';
import { failureReport } from '../../../contracts/failures.ts';
import { pointText } from '../../../contracts/recovery/restore.ts';
import { bytes, formatBytes } from '../../../contracts/units.ts';
import type { GuestFile } from '../../../lib/guest-files/entries.ts';
import { safeTime } from '../../../lib/guest-files/output.ts';
import type { FilesProgress } from '../../../lib/guest-files/point-files.ts';
import { absolutePath } from '../../../lib/input-file.ts';
import { inLocalZone, type Context } from '../../context.ts';
import { exitCodeOfFailure, exitCodes } from '../../exit-codes.ts';
import { interruptSignal } from '../../interruption.ts';
import { done, failureLines, table, type CommandResult } from '../../output.ts';

type Flags = Pick<FilesOptions, 'point' | 'from' | 'earlierVm' | 'volume'>;

const progressEveryMs = 5_000;
/** A damaged file system can state any size. */
const size = (count: number): string =>
  (Number.isSafeInteger(count) && count >= 0 ? formatBytes(bytes(count)) : String(count));
const entries = (count: number): string => `${count} ${count === 1 ? 'entry' : 'entries'}`;

function progressText(progress: FilesProgress): string {
  switch (progress.step) {
    case 'booting': return 'starting the helper guest';
    case 'mounting': return 'looking for file systems';
    case 'listing': return `  ${entries(progress.entryCount)} read`;
    case 'copying': return `  ${size(progress.bytes)} ${progress.totalBytes === null
      ? `in ${entries(progress.entryCount)}` : `of ${size(progress.totalBytes)}`} copied`;
  }
}

function controlOf({ world }: Context): FilesOptions {
  let shownAtMs = 0;
  return {
    signal: interruptSignal(world),
    onProgress: (progress) => {
      if ('entryCount' in progress && world.now() - shownAtMs < progressEveryMs) return;
      shownAtMs = world.now();
      world.stderr.write(`${progressText(progress)}\n`);
    },
  };
}

const sourceLine = ({ vm, point, repository, earlierVm }: FilesSource): string =>
  `${earlierVm ? 'an earlier ' : ''}${vm} at ${new Date(point.capturedAtMs).toISOString()} `
  + `(${pointText(point)} in ${repository})${exclusionText(point)}`;
const warningLine = (warning: string): string => `warning: ${warning}`;

const fileRow = (file: GuestFile): string[] => [
  file.type, file.mode.toString(8).padStart(4, '0'), `${file.uid}:${file.gid}`,
  file.type === 'file' ? size(file.sizeBytes) : '',
  safeTime(file).toISOString().replace('.000', ''),
  file.target === null ? file.name : `${file.name} -> ${file.target}`,
];

async function list(
  context: Context, vm: string, path: string | undefined, flags: Flags & { limit?: number },
): Promise<CommandResult> {
  const found =
    await context.client.files.list(vm, path, { ...flags, ...controlOf(context) });
  const volumes = table(['VOLUME', 'TYPE', 'STATE'],
    found.volumes.map(({ name, type, state }) => [name, type, state]));
  if (found.volume === null) {
    return done(found, sourceLine(found), ...volumes, 'choose one with --volume');
  }
  const hiddenCount = found.entryCount - found.entries.length;
  return { exitCode: exitCodes.ok, fields: { ...found }, lines: [
    sourceLine(found), ...path === undefined ? [...volumes, '', `/ is ${found.volume}`] : [],
    ...table(['TYPE', 'MODE', 'OWNER', 'SIZE', 'MODIFIED', 'NAME'], found.entries.map(fileRow)),
    ...hiddenCount > 0 ? [`and ${hiddenCount} more; raise --limit to see them`] : [],
    ...found.warnings.map(warningLine),
  ] };
}

async function get(
  context: Context, vm: string, path: string, flags: Flags & { output: string },
): Promise<CommandResult> {
  const output = absolutePath(flags.output, context.world.workingDirectory);
  const copy =
    await context.client.files.get(vm, path, { ...flags, output, ...controlOf(context) });
  const lines = [
    sourceLine(copy),
    `copied ${copy.path} to ${copy.output}: ${entries(copy.entryCount)}, ${size(copy.bytes)}`,
    ...copy.specialCount > 0 ? [`devices and pipes left out: ${copy.specialCount}`] : [],
    ...copy.warnings.map(warningLine),
    ...copy.missing.map((one) => `missing: ${one.path}: ${one.reason}`),
  ];
  if (copy.missingCount === 0) return done(copy, ...lines);
  const failure =
    failureReport('files/incomplete', `${copy.output} lacks ${entries(copy.missingCount)}`);
  return { exitCode: exitCodeOfFailure(failure.code), fields: { ...copy, failure },
    lines: [...lines, ...failureLines(failure)] };
}

const withSource = (command: Command): Command => command
  .option('--point <point>', 'latest, a point\'s id, snapshot:NAME, or the newest point up to a '
    + 'time: 2027-01-05T14:30Z or "10min ago"', inLocalZone, 'latest')
  .option('--from <repository>', 'default: the VM\'s, or the only one that has the point')
  .option('--earlier-vm', 'read a deleted VM whose name is in use again')
  .option('--volume <name>', 'read this volume alone; default: all, as the VM mounts them');

export function addFilesCommands(program: Command, context: Context): void {
  const files = program.command('files').description('restore single files from a recovery point');
  context.act(withSource(files.command('ls <vm> [path]'))
    .description('list a folder; without a path, also the volumes')
    .option('--limit <count>', 'most entries to show, up to 100000; default: 1000', Number),
  list.bind(null, context));
  context.act(withSource(files.command('get <vm> <path>'))
    .description('copy a file or folder to this machine')
    .requiredOption('--output <path>', 'name of the copy, which must not exist'),
  get.bind(null, context));
}
