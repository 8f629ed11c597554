import { existsSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { withLockFile } from './lock-file.ts';

function leftBehind(minutesAgo: number): string {
  const dir = mkdtempSync(join(tmpdir(), 'novacron-lock-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const [path, time] = [join(dir, 'revoked.lock'), new Date(Date.now() - minutesAgo * 60_000)];
  writeFileSync(path, '');
  utimesSync(path, time, time);
  return path;
}

it('takes over the lock of a killed holder, for one caller at a time', async () => {
  const path = leftBehind(11);
  let holderCount = 0;
  const seen = await Promise.all(Array.from({ length: 6 }, () => withLockFile(path, async () => {
    holderCount += 1;
    await sleep(20);
    return holderCount--;
  })));
  expect(seen).toEqual([1, 1, 1, 1, 1, 1]);
  expect(existsSync(path)).toBe(false);
});

it('leaves a lock whose holder may be alive, and says what to do', async () => {
  const path = leftBehind(9);
  await expect(withLockFile(path, () => Promise.resolve())).rejects.toThrow('remove the file');
  expect(existsSync(path)).toBe(true);
}, 30_000);
