/**
 * A cache of base images in a folder that all hosts of a region mount. The folder is the only
 * record: a file is named `SHA-256 of the image's path.SHA-256 of its content`, and its mtime is
 * its last use. Files are added by rename and removed by unlink, so hosts need no lock. The cache
 * never fails a migration: an image that is not found in time is sent.
 */
import { createHash, randomUUID } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { lstat, lutimes, readdir, realpath, rename, rm, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { leaving } from './eviction.ts';
import type { Kept } from './eviction.ts';

/** A mount that takes longer for a listing is away, ms. */
const pollMsMax = 2_000;
/** A copy that has not grown for so long was left by a host that died, ms. */
const partialAgeMsMax = 3_600_000;
const entryName = /^([0-9a-f]{64})\.([0-9a-f]{64}|partial-[0-9a-f-]{36})$/;

/** Events that this host counts. */
export type CacheEvent = 'hit' | 'miss' | 'added' | 'evicted' | 'damaged' | 'failed';

interface Entry extends Kept {
  readonly path: string;
  readonly key: string;
  /** Null while it is being copied. */
  readonly digest: string | null;
}

/** The cache's folder and its total size limit. */
export interface RegionalCacheOptions {
  readonly directory: string;
  readonly bytesMax: number;
  readonly log: Logger;
}

const keyOf = (image: string): string => createHash('sha256').update(image).digest('hex');

async function digestOf(path: string): Promise<string> {
  const hash = createHash('sha256');
  await pipeline(createReadStream(path, { highWaterMark: 1 << 18 }), hash);
  return hash.digest('hex');
}

export class RegionalCache {
  readonly counts: Record<CacheEvent, number> =
    { hit: 0, miss: 0, added: 0, evicted: 0, damaged: 0, failed: 0 };
  /** Size of the cache at the last listing. */
  heldBytes = 0;
  readonly #options: RegionalCacheOptions;
  /** One listing and one piece of work at a time: a mount that hangs keeps a thread of each. */
  #listing: Promise<readonly Entry[]> | null = null;
  #work = Promise.resolve();
  readonly #waiting = new Set<string>();

  constructor(options: RegionalCacheOptions) {
    this.#options = options;
  }

  /**
   * Returns the cached copy of the image with this path. It is hashed in the background and deleted
   * if damaged; the migration only uses blocks that are equal on both hosts.
   */
  async find(image: string): Promise<string | null> {
    const late = sleep(pollMsMax, null, { ref: false });
    const entries = await Promise.race([this.#list().catch(() => null), late]);
    const entry = entries?.find(({ key, digest }) => key === keyOf(image) && digest !== null);
    if (entry === undefined) {
      this.counts[entries === null ? 'failed' : 'miss'] += 1;
      return null;
    }
    this.counts.hit += 1;
    this.#later(entry.path, async () => {
      await lutimes(entry.path, new Date(), new Date());
      if (await digestOf(entry.path) === entry.digest) return;
      this.#options.log.warn({ image }, 'an image of the regional cache is damaged: it goes');
      await this.#remove(entry, 'damaged');
    });
    return entry.path;
  }

  /** Adds an image that takes `heldBytes`, in the background, unless one of its name is there. */
  offer(image: string, heldBytes: number, copyTo: (path: string) => Promise<void>): void {
    this.#later(image, async () => {
      const [key, { directory }] = [keyOf(image), this.#options];
      const entries = await this.#withoutLeftovers();
      if (entries.some((entry) => entry.key === key)) return;
      if (!await this.#makeRoom(entries, heldBytes)) return;
      const partial = join(directory, `${key}.partial-${randomUUID()}`);
      try {
        await copyTo(partial);
        await rename(partial, join(directory, `${key}.${await digestOf(partial)}`));
        this.counts.added += 1;
      } finally {
        await rm(partial, { force: true });
      }
      // Other hosts may have added theirs meanwhile.
      await this.#makeRoom(await this.#list(), 0);
    });
  }

  /** Resolves when the background work is done. */
  settled(): Promise<void> {
    return this.#work;
  }

  #later(file: string, work: () => Promise<void>): void {
    if (this.#waiting.has(file)) return;
    this.#waiting.add(file);
    this.#work = this.#work.then(work).catch((error: unknown) => {
      this.counts.failed += 1;
      this.#options.log.warn({ file, error: String(error) }, 'the regional cache has failed');
    }).finally(() => this.#waiting.delete(file));
  }

  /** Evicts what was not used for longest; false, and nothing goes, where that would not do. */
  async #makeRoom(entries: readonly Entry[], heldBytes: number): Promise<boolean> {
    const { directory, bytesMax } = this.#options;
    const { bavail, bsize } = await statfs(directory);
    const coming: Kept = { heldBytes, keptAtMs: Infinity };
    const going = leaving([...entries, coming], {
      bounds: { bytesMax, ageMsMax: Infinity }, nowMs: Date.now(),
      room: { freeBytes: bavail * bsize - heldBytes, promisedBytes: 0, neededBytes: 0 },
    });
    if (going.includes(coming)) return false;
    for (const entry of entries) if (going.includes(entry)) await this.#remove(entry, 'evicted');
    return true;
  }

  async #withoutLeftovers(): Promise<readonly Entry[]> {
    const { left = [], kept = [] } = Object.groupBy(await this.#list(), ({ digest, keptAtMs }) =>
      (digest === null && Date.now() - keptAtMs > partialAgeMsMax ? 'left' : 'kept'));
    for (const entry of left) await this.#remove(entry, 'evicted');
    return kept;
  }

  async #remove({ path, heldBytes }: Entry, why: CacheEvent): Promise<void> {
    await rm(path, { force: true });
    this.counts[why] += 1;
    this.heldBytes = Math.max(0, this.heldBytes - heldBytes);
  }

  #list(): Promise<readonly Entry[]> {
    this.#listing ??= this.#read().finally(() => { this.#listing = null; });
    return this.#listing;
  }

  async #read(): Promise<readonly Entry[]> {
    const directory = await realpath(this.#options.directory);
    const entries: Entry[] = [];
    for (const name of await readdir(directory)) {
      const [, key, rest = ''] = entryName.exec(name) ?? [];
      const path = join(directory, name);
      const fact = await lstat(path).catch(() => null);
      if (key === undefined || fact?.isFile() !== true) continue;
      const digest = rest.startsWith('partial') ? null : rest;
      entries.push({ path, key, digest, heldBytes: fact.blocks * 512, keptAtMs: fact.mtimeMs });
    }
    this.heldBytes = entries.reduce((sum, { heldBytes }) => sum + heldBytes, 0);
    return entries;
  }
}
