import { expect, it } from 'vitest';
import { sharedReads } from './shared-reads.ts';

it('shares a running or recent read of a key, and keeps no failure', async () => {
  let [nowMs, count] = [0, 0];
  const shared = sharedReads(() => nowMs);
  const read = (key: string) => shared(key, async () => count += 1);
  expect(await Promise.all([read('a'), read('a'), read('b')])).toEqual([1, 1, 2]);
  nowMs = 2_000;
  expect(await read('a')).toBe(1);
  nowMs = 2_001;
  await expect(shared('a', () => Promise.reject(new Error('down')))).rejects.toThrow('down');
  expect(await read('a')).toBe(3);
});
