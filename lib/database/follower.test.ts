import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { Follower } from './follower.ts';

it('finds a database that starts late within seconds, and then keeps its own interval', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  const dir = mkdtempSync(join(tmpdir(), 'novacron-follower-'));
  onTestFinished(() => { vi.useRealTimers(); rmSync(dir, { recursive: true }); });
  const round = vi.fn(async () => {}).mockRejectedValueOnce(new Error('no primary'));
  const recovered = Promise.withResolvers<void>();
  const follower = new Follower({ dir, subject: 'usage', everyMs: 300_000, round, log: { warn() {}, info: () => recovered.resolve() } });
  await vi.advanceTimersByTimeAsync(0);
  expect(follower.problem).toBe('no primary');
  await vi.advanceTimersByTimeAsync(5_000);
  await recovered.promise;
  await vi.advanceTimersByTimeAsync(60_000);
  await follower.stop();
  expect([follower.problem, round.mock.calls.length]).toEqual([null, 2]);
});
