/** Finds and lists the files of a mounted tree. */
import { posix } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { CommandError, orElse, type Guestfish } from './guestfish.ts';
import type { Tree } from './mounts.ts';
import { isWithin, textOf, type Raw } from './names.ts';
import { describeVolumes, type Volume } from './volumes.ts';

export interface GuestFile {
  /** Control characters, backslashes and bytes that are not UTF-8 are written as `\xNN`. */
  readonly name: string;
  readonly type: 'file' | 'folder' | 'link' | 'special' | 'unreadable';
  readonly sizeBytes: number;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly modifiedAtMs: number;
  /** Of a link. */
  readonly target: string | null;
}

const types: Readonly<Record<number, GuestFile['type']>> =
  { 0: 'unreadable', 0o04: 'folder', 0o10: 'file', 0o12: 'link' };
/** 255 characters of NTFS, in UTF-8. */
const nameBytesMax = 1_024;

/** NTFS-3G shows a file that only a Windows driver can read as a link with this target. */
export const isReparsePoint = (target: Raw): boolean => target.startsWith('unsupported reparse ');
export const reparseReason = 'only Windows can read this deduplicated, compacted or cloud file';

export async function describeFile(fish: Guestfish, path: Raw): Promise<GuestFile> {
  const status = await fish.pairs('lstatns', path).catch(orElse(null));
  const field = (name: string): number => Number(status?.get(`st_${name}`) ?? 0);
  const type = types[field('mode') >> 12] ?? 'special';
  return {
    name: textOf(posix.basename(path)), type, sizeBytes: field('size'),
    mode: field('mode') & 0o7777, uid: field('uid'), gid: field('gid'),
    modifiedAtMs: field('mtime_sec') * 1_000,
    target: type === 'link' ? await fish.call('readlink', path).then(textOf, orElse(null)) : null,
  };
}

/** Follows links and `..` within the tree. On NTFS, case is ignored. */
export async function resolvePath(
  fish: Guestfish, { root, gaps }: Tree, volumes: readonly Volume[], given: Raw,
): Promise<Raw> {
  const refuseGap = (path: Raw): void => {
    const gap = [...gaps].find(([place]) => isWithin(path, place));
    if (gap === undefined) return;
    throw new CodedError('files/unreadable',
      `${textOf(gap[0])}: ${gap[1]}; the point has ${describeVolumes(volumes)}`);
  };
  const isMiscased = root.type === 'ntfs'
    && (await describeFile(fish, given)).type === 'unreadable';
  const spelled = isMiscased
    ? await fish.call('case-sensitive-path', given).catch(orElse(given)) : given;
  const path = await fish.call('realpath', spelled).catch(async (error: unknown) => {
    const isAbsent = /(No such file or|Not a) directory$|levels of symbolic links$/;
    if (!(error instanceof CommandError && isAbsent.test(error.detail))) throw error;
    refuseGap(posix.normalize(given));
    const { target } = await describeFile(fish, spelled);
    throw isReparsePoint(target ?? '')
      ? new CodedError('files/unreadable', `${textOf(given)}: ${reparseReason}`)
      : new CodedError('files/not-found',
        `${textOf(given)}${target === null ? '' : `, a link to ${target},`} in ${root.name}`);
  });
  refuseGap(path);
  return path;
}

/** The first `countMax` names in byte order. Memory does not grow with the folder. */
export async function listNames(
  fish: Guestfish, folder: Raw, countMax: number, onCount: (count: number) => void,
): Promise<{ readonly names: readonly Raw[]; readonly count: number }> {
  let [names, rest, count] = [[] as Raw[], '', 0];
  for await (const chunk of fish.stream('ls0', folder, '-')) {
    const found = `${rest}${chunk.toString('latin1')}`.split('\0');
    if (found.some(({ length }) => length > nameBytesMax)) {
      throw new CodedError('files/helper',
        `a name in ${textOf(folder)} is too long: more than ${nameBytesMax} bytes`);
    }
    rest = found.pop() ?? '';
    names = names.concat(found);
    if (names.length > 2 * countMax) names = names.sort().slice(0, countMax);
    onCount(count += found.length);
  }
  return { names: names.sort().slice(0, countMax), count };
}
