import { expect, test } from 'vitest';
import { pino } from 'pino';
import { GroupDisk } from './group-disk.ts';
import { memoryStorage } from '../testing/memory-storage.ts';
import type { MemoryStorage } from '../testing/memory-storage.ts';

const open = (storage: MemoryStorage, rewriteBytesMin?: number): Promise<GroupDisk> =>
  GroupDisk.open({
    storage, logger: pino({ level: 'silent' }),
    onBroken: (error) => { throw error; },
    ...(rewriteBytesMin === undefined ? {} : { rewriteBytesMin }),
  });
const firstName = 'groups-0000000000000001.log';
const persist = (text: string) => ({ kind: 'persist', entry: Buffer.from(text) }) as const;
const written = (disk: GroupDisk, group: number, ...texts: string[]): Promise<void> =>
  new Promise((resolve) => disk.write(group, texts.map(persist), resolve));
const texts = (disk: GroupDisk, group: number): string[] => disk.take(group).map(String);

test('groups share a sync, and each gets back what it wrote', async () => {
  const storage = memoryStorage();
  const disk = await open(storage);
  await Promise.all([written(disk, 1, 'a', 'b'), written(disk, 2, 'x'), written(disk, 1, 'c')]);
  expect(disk.syncCount).toBe(1);
  disk.write(1, [{ kind: 'compact', entries: [Buffer.from('abc')] }, persist('d')], () => {});
  await written(disk, 2, 'y');
  const again = await open(storage.losePower(() => 0));
  expect(texts(again, 1)).toEqual(['abc', 'd']);
  expect(texts(again, 2)).toEqual(['x', 'y']);
});

test('a write that is torn at whatever byte is there as a whole or not at all', async () => {
  const storage = memoryStorage();
  const disk = await open(storage);
  await written(disk, 1, 'a', 'b');
  const before = (await storage.read(firstName)).length;
  await written(disk, 1, 'c', 'd');
  const bytes = await storage.read(firstName);
  for (let kept = before; kept <= bytes.length; kept += 1) {
    const torn = await open(memoryStorage(new Map([[firstName, bytes.subarray(0, kept)]])));
    expect(texts(torn, 1)).toEqual(kept === bytes.length ? ['a', 'b', 'c', 'd'] : ['a', 'b']);
  }
});

test('a full disk is waited for, and nothing is told before there is room', async () => {
  const storage = memoryStorage();
  const disk = await open(storage);
  storage.limitTo(30);
  let isTold = false;
  const done = written(disk, 1, 'much too long for what is left').then(() => { isTold = true; });
  await expect.poll(() => disk.isFull).toBe(true);
  expect(isTold).toBe(false);
  storage.limitTo(null);
  await done;
  expect(disk.isFull).toBe(false);
  expect(texts(await open(storage.losePower(() => 0)), 1)).toEqual(['much too long for what is left']);
});

test('a log of which most is of no use is written anew', async () => {
  const storage = memoryStorage();
  const disk = await open(storage, 200);
  for (let number = 0; number < 20; number += 1) {
    disk.write(1, [{ kind: 'compact', entries: [Buffer.from(`state ${number}`)] }], () => {});
    await written(disk, 2, `entry ${number}`);
  }
  await disk.close();
  expect(await storage.list()).toHaveLength(1);
  expect((await storage.list())[0]).not.toBe(firstName);
  const again = await open(storage);
  expect(texts(again, 1)).toEqual(['state 19']);
  expect(texts(again, 2)).toHaveLength(20);
});

test('damage in the middle is not a torn tail', async () => {
  const storage = memoryStorage();
  const disk = await open(storage);
  await written(disk, 1, 'a');
  await written(disk, 1, 'b');
  storage.damage({ name: firstName, offset: 40 });
  await expect(open(storage)).rejects.toThrow(/damaged/);
});
