/** `novacron image …`: the images of the host on this machine, and those of other hosts. */
import type { Command } from 'commander';
import { deleteImage, listImages } from '../../../client/operations/hosts.ts';
import { isIsoName } from '../../../contracts/guest/new-vm.ts';
import type { StoredImage } from '../../../contracts/status/inventory.ts';
import { formatBytes, mib } from '../../../contracts/units.ts';
import { absolutePath } from '../../../lib/input-file.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { interruptSignal } from '../../interruption.ts';
import { unaudited } from '../../offer.ts';
import { done, table, type CommandResult } from '../../output.ts';

const progressStepBytes = 100 * mib;

async function add(
  { client, world }: Context, source: string, options: { name?: string; checksum?: string },
): Promise<CommandResult> {
  let shownBytes = 0;
  const onProgress = (bytes: number): void => {
    if (bytes - shownBytes < progressStepBytes) return;
    world.stderr.write(`  ${formatBytes(shownBytes = bytes)} downloaded\n`);
  };
  const image = await client.images.add(
    source.includes('://') ? source : absolutePath(source, world.workingDirectory),
    { ...options, onProgress, signal: interruptSignal(world) });
  const flag = isIsoName(image.name) ? '--iso' : '--image';
  return { exitCode: exitCodes.ok, fields: { image },
    lines: [`added; use it with \`novacron vm create NAME ${flag} ${image.path} --memory 2G\``] };
}

const none = 'no images; add one with `novacron image add`';
const columns = ['NAME', 'FORMAT', 'DISK', 'FILE', 'PATH'];
const cellsOf = ({ name, format, virtualBytes, fileBytes, path }: StoredImage): string[] => [
  name, format ?? '-', virtualBytes === null ? '-' : formatBytes(virtualBytes),
  formatBytes(fileBytes), path,
];

async function list({ client }: Context): Promise<CommandResult> {
  const images = await client.images.list();
  return done({ images }, ...(images.length === 0 ? [none] : table(columns, images.map(cellsOf))));
}

export function addHostImageCommands({ offer }: Context): void {
  offer(listImages, ({ images, notes }) => done({ images, notes },
    ...(images.length === 0 ? [none]
      : table(['HOST', ...columns], images.map((one) => [one.host, ...cellsOf(one)]))),
    ...notes.map((note) => `some may be missing: ${note}`)));
  offer(deleteImage, ({ changed }, { host, path }) =>
    done({ host, path, changed }, `${path} is deleted from ${host}`));
}

export function addImageCommands(program: Command, context: Context): void {
  const { act, client } = context;
  const image = program.command('image')
    .description('manage the disk and ISO images of the host on this machine');
  act(image.command('add <file-or-url>').description('copy or download an image')
    .option('--name <name>', "name of the image; default: the file's")
    .option('--checksum <hex>', 'its SHA-256 or SHA-512; required for a URL'),
  (source: string, options: { name?: string; checksum?: string }) => add(context, source, options));
  act(unaudited(image.command('list')).description('list the images'), () => list(context));
  act(image.command('delete <name>').description('delete an image; VMs keep their disks'),
    async (name: string) => {
      const deleted = await client.images.delete(name);
      return { exitCode: exitCodes.ok, fields: { image: deleted },
        lines: [`${deleted.path} is deleted`] };
    });
}
