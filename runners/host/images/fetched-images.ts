/**
 * Removes the images that this host has fetched, once nothing has needed them for a while. Each has
 * a record in the state directory; a file without one is the user's and is never touched.
 */
import { hash } from 'node:crypto';
import { lstat, mkdir, open, readdir, readFile, realpath, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { z } from 'zod';
import { imagePathsOf } from '../../../contracts/edge/host.ts';
import type { HostName } from '../../../contracts/identity.ts';
import { fileKey } from '../../../contracts/vm-index/query.ts';
import { secretFileMode, writeFileAtomically } from '../../../lib/atomic-file.ts';
import type { HostContext } from '../host-context.ts';

const fetchedImage = z.object({
  /** The image, or the hidden file of a transfer that has not ended. */
  path: z.string(),
  /** The host that it came from, and the version there; null for such a hidden file. */
  origin: z.object({ host: z.string(), etag: z.string() }).nullable(),
  /** Of the file as it was fetched. */
  identity: z.string().nullable(),
  usedAtMs: z.number(),
  isUpload: z.boolean().optional(),
});
type FetchedImage = z.infer<typeof fetchedImage>;

type Config = Pick<HostContext['config'], 'stateDir'>;
const folderOf = ({ stateDir }: Config): string => join(stateDir, 'fetched-images');
const recordPath = (config: Config, path: string): string =>
  join(folderOf(config), `${hash('sha256', path)}.json`);

/** Changes when the file is written, replaced or linked. Null if there is none. */
const identityOf = (path: string): Promise<string | null> => lstat(path).then(
  ({ ino, size, mtimeMs, nlink }) => [ino, size, mtimeMs, nlink].join(), () => null);

async function save(config: Config, image: FetchedImage): Promise<void> {
  await mkdir(folderOf(config), { recursive: true, mode: 0o700 });
  await writeFileAtomically(
    { path: recordPath(config, image.path), data: JSON.stringify(image), mode: secretFileMode });
}

export async function noteFetched(
  config: Config, path: string, origin: FetchedImage['origin'],
): Promise<void> {
  const identity = origin && await identityOf(path);
  await save(config, { path, origin, identity, usedAtMs: Date.now() });
}

/** An upload cannot resume, so the file that a killed runner leaves is soon removed. */
export const noteUpload = (config: Config, path: string): Promise<void> =>
  save(config, { path, origin: null, identity: null, usedAtMs: Date.now(), isUpload: true });

/** Longer than the checks of a large image take after its last write. */
const uploadIdleMsMax = 6 * 3_600_000;

/** Where qcow2, VMDK and VHD keep the name of their parent, and more than a spec has. */
const headBytes = 64 * 1024;

/** Whether a link in the image directories leads to the file, or another file there names it. */
async function hasDependent(path: string, directories: readonly string[]): Promise<boolean> {
  const [name, real] = [basename(path), await realpath(path)];
  const spellings = [Buffer.from(name), Buffer.from(name, 'utf16le')];
  for (const directory of directories) {
    for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
      const other = join(entry.parentPath, entry.name);
      if (other === path) continue;
      if (entry.isSymbolicLink() && await realpath(other).catch(() => null) === real) return true;
      if (!entry.isFile()) continue;
      const file = await open(other);
      const { buffer } = await file.read(Buffer.alloc(headBytes)).finally(() => file.close());
      if (spellings.some((one) => buffer.includes(one))) return true;
    }
  }
  return false;
}

export interface ImageSweep extends Pick<HostContext, 'ledger' | 'log'> {
  readonly config: Config & Pick<HostContext['config'], 'imageDirectories' | 'fetchedImageDays'>;
  readonly hypervisor: Pick<HostContext['hypervisor'], 'list' | 'spec'>;
  /** Whether that host still has that version, so that this one is not the last copy. */
  readonly isHeldBy: (host: HostName, path: string, etag: string) => Promise<boolean>;
}

/** Also the VMs of other hosts count, because they may come here. */
async function isUsed({ ledger, hypervisor }: ImageSweep, path: string): Promise<boolean> {
  const entries = await ledger.listVms({ keys: [fileKey(path)] });
  const own = await Promise.all((await hypervisor.list()).map(({ vm }) => hypervisor.spec(vm)));
  return [...entries.map(({ spec }) => spec), ...own]
    .some((spec) => imagePathsOf(spec).includes(path));
}

async function sweepOne(sweep: ImageSweep, image: FetchedImage, nowMs: number): Promise<void> {
  const { config, log } = sweep;
  const { path, origin } = image;
  const forget = (): Promise<void> => rm(recordPath(config, path), { force: true });
  const identity = await identityOf(path);
  if (identity === null || (origin !== null && identity !== image.identity)) return forget();
  if (origin !== null && await isUsed(sweep, path)) {
    return save(config, { ...image, usedAtMs: nowMs });
  }
  const keptUntilMs = image.isUpload ? (await lstat(path)).mtimeMs + uploadIdleMsMax
    : image.usedAtMs + (config.fetchedImageDays ?? Infinity) * 86_400_000;
  if (nowMs < keptUntilMs) return;
  const isKept = origin !== null && (await hasDependent(path, config.imageDirectories)
    || !await sweep.isHeldBy(origin.host as HostName, path, origin.etag));
  // The checks took time, in which a VM may have been created or the file replaced.
  if (isKept || await isUsed(sweep, path) || await identityOf(path) !== identity) return;
  await rm(path);
  await forget();
  log.info({ path }, 'an unused copy of an image was removed');
}

/** Whatever cannot be checked stays. */
export async function removeUnusedImages(sweep: ImageSweep, nowMs: number): Promise<void> {
  const folder = folderOf(sweep.config);
  const names = await readdir(folder).catch(() => []);
  for (const name of names.filter((one) => one.endsWith('.json'))) {
    try {
      const image = fetchedImage.parse(JSON.parse(await readFile(join(folder, name), 'utf8')));
      await sweepOne(sweep, image, nowMs);
    } catch (error) {
      sweep.log.warn({ record: name, error: String(error) }, 'a fetched image was not checked');
    }
  }
}
