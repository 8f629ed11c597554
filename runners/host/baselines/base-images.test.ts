/** Base images of a host, and the cache that two hosts share. */
import { randomBytes, randomUUID } from 'node:crypto';
import {
  mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, utimesSync, writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { mib } from '../../../contracts/units.ts';
import { BaseImages } from './base-images.ts';
import { RegionalCache } from './regional-cache.ts';

let root = '';
const at = (...parts: string[]): string => join(root, ...parts);
beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'novacron-images-'));
  for (const folder of ['images', 'region']) mkdirSync(at(folder));
});
afterEach(() => rmSync(root, { recursive: true }));

function image(name: string, bytes = mib): string {
  writeFileSync(at('images', name), randomBytes(bytes));
  return at('images', name);
}

function host({ hasImages = true, isOn = true } = {}): {
  readonly cache: RegionalCache; readonly find: (image: string) => Promise<string | null>;
} {
  const cache = new RegionalCache(
    { directory: at('region'), bytesMax: 2.5 * mib, log: pino({ level: 'silent' }) });
  const images = new BaseImages({ isOn, cache, imageDirectories: hasImages ? [at('images')] : [] });
  const find = async (sourceImage: string): Promise<string | null> => {
    const disk = { name: 'a', format: 'raw', sizeBytes: mib, sourceImage, volume: 'local' } as const;
    const [found = null] = await images.find({ disks: [disk] }, [disk]);
    await cache.settled();
    // Times of files go in ticks of the kernel.
    await sleep(15);
    return found;
  };
  return { cache, find };
}

it('a host without the image finds what another one of its region has', async () => {
  const [path, one, other] = [image('debian'), host(), host({ hasImages: false })];
  expect(await other.find(path)).toBeNull();
  expect([await one.find(path), await one.find(path)]).toEqual([path, path]);
  expect(readFileSync(await other.find(path) ?? '').equals(readFileSync(path))).toBe(true);
  expect(one.cache.counts).toMatchObject({ added: 1, failed: 0 });
  expect(other.cache.counts).toMatchObject({ hit: 1, miss: 1, damaged: 0 });
  expect(await host({ isOn: false }).find(path)).toBeNull();
});

it('a spec reaches no file outside the image directories, by name or by link', async () => {
  writeFileSync(at('secret'), 'secret');
  symlinkSync(at('secret'), at('images', 'link'));
  symlinkSync(root, at('images', 'up'));
  for (const path of ['secret', 'images/link', 'images/up/secret', 'images/../secret']) {
    expect(await host().find(`${root}/${path}`), path).toBeNull();
  }
  expect(readdirSync(at('region'))).toEqual([]);
});

it('what was not used for longest makes room, but not for one that is too large', async () => {
  const [one, other] = [host(), host({ hasImages: false })];
  const paths = [image('a'), image('b'), image('c'), image('huge', 3 * mib)] as const;
  for (const path of paths) {
    await one.find(path);
    await other.find(paths[0]);
  }
  const found = await Promise.all(paths.map(other.find));
  expect(found.map((path) => path !== null)).toEqual([true, false, true, false]);
  expect([one.cache.counts.evicted, one.cache.heldBytes]).toEqual([1, 2 * mib]);
});

it('a damaged image goes when it is read, and is added anew', async () => {
  const [path, one, other] = [image('debian'), host(), host({ hasImages: false })];
  await one.find(path);
  writeFileSync(await other.find(path) ?? '', 'rotten', { flag: 'r+' });
  await other.find(path);
  expect([other.cache.counts.damaged, await other.find(path)]).toEqual([1, null]);
  await one.find(path);
  expect(await other.find(path)).not.toBeNull();
});

it('half a copy of a host that died goes, files of others stay', async () => {
  const [partial, foreign] = [`${'a'.repeat(64)}.partial-${randomUUID()}`, 'notes.txt'];
  for (const name of [partial, foreign]) {
    writeFileSync(at('region', name), name);
    utimesSync(at('region', name), 0, 0);
  }
  await host().find(image('debian'));
  expect(readdirSync(at('region'))).toContain(foreign);
  expect(readdirSync(at('region'))).not.toContain(partial);
});

it('a cache that is gone is counted and fails nothing', async () => {
  rmSync(at('region'), { recursive: true });
  const [path, one] = [image('debian'), host()];
  expect([await one.find(path), await one.find(at('images', 'other'))]).toEqual([path, null]);
  expect(one.cache.counts.failed).toBe(2);
});
