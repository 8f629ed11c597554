import { spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, it, vi } from 'vitest';
import { nativeProgram } from '../../../lib/installation.ts';
import { boottimeMs } from '../../../runners/host/fencing/lease-keeper.ts';
import type { Lab } from '../../lab.ts';
import { clockBytes, ProcessClock } from './clocks.ts';

it('a setting is seven numbers, the first and the last equal', () => {
  const since = { count: 3n, sinceNs: 4n, aheadNs: -5n, isHost: true };
  expect([...clockBytes({ wallOffsetMs: 2, rate: 1.5 }, since)])
    .toEqual([3n, 2_000_000n, 1_500_000n, 4n, -5n, 1n, 3n]);
});

/**
 * Says its clocks, that of leases last, and the preloaded library that its children would have, when
 * asked.
 */
const teller = 'process.stdin.on("data", () => console.log(JSON.stringify([Date.now(), '
  + 'Number(process.hrtime.bigint() / 1000000n), '
  + 'Number(require("fs").readFileSync("/proc/uptime", "utf8").split(" ")[0]) * 1000, '
  + 'process.env.LD_PRELOAD ?? null])))';

it('clocks of a process follow their setting while it runs, and those of its children do not', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-clock-'));
  const clock = new ProcessClock({ directories: { data: folder } } as Lab, 'one');
  const child = spawn(process.execPath, ['-e', teller], {
    env: { ...process.env, ...clock.environment }, stdio: ['pipe', 'pipe', 'inherit'],
  });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  /** How far its wall clock, its steady clock and its time since boot are ahead of ours, ms. */
  const ahead = async (): Promise<[number, number, number]> => {
    child.stdin.write('x');
    const { value } = await lines.next();
    const [wall, steady, uptime, preload] = JSON.parse(value as string) as
      [number, number, number, null];
    expect(preload).toBeNull();
    return [wall - Date.now(), steady - Number(process.hrtime.bigint() / 1_000_000n),
      uptime - await boottimeMs()];
  };
  const near = (wanted: number, found: number): void => {
    expect(Math.abs(found - wanted)).toBeLessThan(200);
  };
  try {
    for (const figure of await ahead()) near(0, figure);
    clock.set({ wallOffsetMs: 3_600_000, rate: 1 });
    const [stepped, steady, uptime] = await ahead();
    near(3_600_000, stepped);
    near(0, steady);
    near(0, uptime);
    clock.set({ wallOffsetMs: 0, rate: 3 });
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    clock.mend();
    const gained = await ahead();
    for (const figure of gained) near(2_000, figure);
    await new Promise((resolve) => setTimeout(resolve, 300));
    for (const figure of await ahead()) near(gained[0], figure);
  } finally {
    child.kill('SIGKILL');
    rmSync(folder, { recursive: true });
  }
});

const missing = process.getuid?.() === 0 ? '' : ' (needs root)';
// Far from the time at which a right clock would end them.
it.skipIf(missing !== '').each([
  { rate: 0.5, leaseMs: 600, from: 1_150, to: 5_000 },
  { rate: 4, leaseMs: 2_000, from: 450, to: 1_800 },
])(`a guard ends a lease by the clock that it is given, at pace $rate${missing}`,
  async ({ rate, leaseMs, from, to }) => {
    const folder = mkdtempSync(join(tmpdir(), 'novacron-guard-clock-'));
    const clock = new ProcessClock({ directories: { data: folder } } as Lab, 'guard', { isHost: true });
    const begunMs = await boottimeMs();
    clock.set({ wallOffsetMs: 0, rate });
    const started = spawnSync(nativeProgram('guard'), [
      '--dir', folder, '--uid', '61234', '--gid', '61234', '--incarnation', '0'.repeat(32),
      '--failover', 'automatic', '--lease-ends-at-ms', String(begunMs + leaseMs),
      '--no-userfaultfd', '--', 'sleep', '60',
    ], { env: { ...process.env, ...clock.environment }, encoding: 'utf8' });
    expect(started.stderr).toBe('');
    const { vmmPid } = JSON.parse(readFileSync(join(folder, 'guard.json'), 'utf8')) as
      { vmmPid: number };
    try {
      await vi.waitUntil(() => readFileSync(`/proc/${vmmPid}/stat`, 'utf8').includes(') T '),
        { interval: 10, timeout: 5_000 });
      const endedMs = await boottimeMs() - begunMs;
      expect(endedMs).toBeGreaterThan(from);
      expect(endedMs).toBeLessThan(to);
    } finally {
      process.kill(vmmPid, 'SIGKILL');
      await vi.waitUntil(() => existsSync(join(folder, 'exit.json')), { timeout: 5_000 });
      rmSync(folder, { recursive: true });
    }
  });
