/** Lists and copies files of a recovery point. */
import { dirname, posix } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { describeFile, listNames, resolvePath, type GuestFile } from './entries.ts';
import { CommandError, type Guestfish } from './guestfish.ts';
import { disksOf, withHelperGuest, type HelperOptions } from './helper-guest.ts';
import { mountTree, noVolume, type Tree } from './mounts.ts';
import { isWithin, textOf, type GuestPath, type Raw } from './names.ts';
import { Meter, withNewOutput, writeNewFile, type Copied } from './output.ts';
import { addMissing, unpackFolder, type Omissions } from './unpack.ts';
import { listVolumes, type GuestVolume, type Volume } from './volumes.ts';

export type FilesProgress =
  | { readonly step: 'booting' | 'mounting' }
  | { readonly step: 'listing'; readonly entryCount: number }
  /** The total is known only for a single file. */
  | ({ readonly step: 'copying'; readonly totalBytes: number | null } & Copied);

export interface FilesQuery extends HelperOptions, GuestPath {
  readonly volume: string | undefined;
  readonly onProgress: (progress: FilesProgress) => void;
}

export interface FileListing {
  readonly volumes: readonly GuestVolume[];
  /** The volume at `/`. Null if one has to be chosen; there are no entries then. */
  readonly volume: string | null;
  readonly path: string;
  /** The folder of the entries. It differs from `path` if that is a file. */
  readonly folder: string;
  readonly entries: readonly GuestFile[];
  /** Also counts those beyond the limit. */
  readonly entryCount: number;
  readonly warnings: readonly string[];
}

export interface FileCopy extends Copied, Readonly<Omissions> {
  readonly volume: string;
  readonly path: string;
  readonly output: string;
  readonly warnings: readonly string[];
}

export const undecided = 'no single operating system was found';

function withTree<Result>(
  query: FilesQuery,
  use: (fish: Guestfish, tree: Tree | null, volumes: readonly Volume[]) => Promise<Result>,
): Promise<Result> {
  query.onProgress({ step: 'booting' });
  return withHelperGuest(query, async (fish) => {
    query.onProgress({ step: 'mounting' });
    const volumes = await listVolumes(fish, disksOf(query.point));
    return use(fish, await mountTree(fish, volumes, query), volumes);
  });
}

const gapsWithin = ({ gaps }: Tree, folder: Raw): [Raw, string][] =>
  [...gaps].filter(([place]) => isWithin(place, folder));

export async function listFolder(
  fish: Guestfish, tree: Tree | null, found: readonly Volume[],
  query: Pick<FilesQuery, 'path' | 'onProgress'> & { readonly countMax: number },
): Promise<FileListing> {
  const volumes = found.map(({ device: _, ...volume }) => volume);
  if (tree === null) {
    if (query.path !== '/') throw noVolume(undecided, found);
    return {
      volumes, volume: null, path: '/', folder: '/', entries: [], entryCount: 0, warnings: [] };
  }
  const onCount = (entryCount: number): void => query.onProgress({ step: 'listing', entryCount });
  const path = await resolvePath(fish, tree, found, query.path);
  const isFolder = (await describeFile(fish, path)).type === 'folder';
  const { names, count } = isFolder
    ? await listNames(fish, path, query.countMax, onCount) : { names: [''], count: 1 };
  const entries: GuestFile[] = [];
  for (const name of names) {
    onCount(entries.push(await describeFile(fish, posix.join(path, name))));
  }
  const gaps = gapsWithin(tree, path).map(([place, reason]) => `${textOf(place)}: ${reason}`);
  return {
    volumes, volume: tree.root.name, path: textOf(path), entries, entryCount: count,
    folder: textOf(isFolder ? path : posix.dirname(path)), warnings: [...tree.warnings, ...gaps],
  };
}

export const listPointFiles = (query: FilesQuery, countMax: number): Promise<FileListing> =>
  withTree(query, (fish, tree, found) => listFolder(fish, tree, found, { ...query, countMax }));

async function* ofSize(chunks: AsyncIterable<Buffer>, sizeBytes: number): AsyncGenerator<Buffer> {
  let leftBytes = sizeBytes;
  for await (const chunk of chunks) {
    if ((leftBytes -= chunk.length) < 0) break;
    yield chunk;
  }
  if (leftBytes !== 0) throw new CommandError('the size differs');
}

/** A folder comes as a tar archive. */
export function contentOf(fish: Guestfish, path: Raw, file: GuestFile): AsyncGenerator<Buffer> {
  if (file.type === 'special') {
    throw new CodedError('input/invalid', `${textOf(path)} is neither a file nor a folder`);
  }
  return file.type === 'folder' ? fish.stream('tar-out', path, '-', 'numericowner:true')
    : ofSize(fish.stream('download', path, '-'), file.sizeBytes);
}

async function copyEntry(
  fish: Guestfish, path: Raw, file: GuestFile, staged: string, meter: Meter,
): Promise<Omissions> {
  const content = contentOf(fish, path, file);
  if (file.type === 'folder') return unpackFolder(content, staged, meter);
  await meter.add({ entryCount: 1 });
  await writeNewFile(staged, content, file, meter);
  return { specialCount: 0, missingCount: 0, missing: [] };
}

/** `output` is an absolute path that does not exist. */
export const copyPointFiles = (query: FilesQuery, output: string): Promise<FileCopy> =>
  withNewOutput(output, (staged) => withTree(query, async (fish, tree, volumes) => {
    if (tree === null) throw noVolume(undecided, volumes);
    const path = await resolvePath(fish, tree, volumes, query.path);
    const file = await describeFile(fish, path);
    const totalBytes = file.type === 'file' ? file.sizeBytes : null;
    const meter = new Meter(
      dirname(output), (copied) => query.onProgress({ step: 'copying', totalBytes, ...copied }));
    const omissions = await copyEntry(fish, path, file, staged, meter).catch((error: unknown) => {
      throw error instanceof CommandError ? new CodedError('files/unreadable',
        `not all of ${textOf(path)} can be read, so no copy was kept (${error.detail})`) : error;
    });
    for (const [place, reason] of gapsWithin(tree, path)) {
      addMissing(omissions, posix.relative(path, place), reason);
    }
    const { root, warnings } = tree;
    return {
      volume: root.name, path: textOf(path), output, ...meter.copied, ...omissions, warnings };
  }));
