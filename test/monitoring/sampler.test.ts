/** What a runner samples. This process stands in for each VMM, and the waits are shortened. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { writeOrigin } from '../../runners/hypervisor/disk/vm-origin.ts';
import { UsageSampler } from '../../runners/host/usage/usage-sampler.ts';

vi.mock('node:timers/promises', async (original) => {
  const timers = await original<typeof import('node:timers/promises')>();
  return { ...timers, setTimeout: (ms: number, value: unknown, options: object) => timers.setTimeout(ms / 1_000, value, options) };
});

it('samples only its own VMs, and outlasts a frozen monitor, a VM that ends and a full disk', async () => {
  const stateDir = mkdtempSync(join(tmpdir(), 'novacron-sampler-'));
  const paths = (vm: string) => ({ directory: join(stateDir, vm) });
  mkdirSync(paths('namesake').directory);
  await writeOrigin(paths('namesake') as never, { createdAtMs: 3 });
  const [add, warn] = [vi.fn().mockRejectedValue(new Error('disk full')), vi.fn()];
  const sampler = new UsageSampler({
    host: 'h1', config: { stateDir }, log: { warn }, forecasts: { series: { add } }, isMoving: () => false,
    seen: { of: (vm: string) => ({ entry: { vm, createdAtMs: 7, owner: vm === 'arriving' ? 'h2' : 'h1' } }) },
    replication: { status: async () => [{ vm: 'db', lagMs: 12, rpoMs: 10, missed: {} }, { vm: 'nightly', lagMs: 999, rpoMs: null, missed: null }] },
    hypervisor: {
      paths, living: async () => ['ending', 'arriving', 'namesake', 'db'], monitor: () => new Promise(() => undefined),
      spec: async () => ({ vcpuCount: 2, memoryBytes: 4_096, disks: [{ name: 'root' }], nics: [] }),
      identity: async () => ({ memoryPath: import.meta.filename }), vmmPid: async (vm: string) => (vm === 'ending' ? null : process.pid),
    },
  } as never);
  onTestFinished(() => { sampler.close(); rmSync(stateDir, { recursive: true }); });
  sampler.start();
  await expect.poll(() => add.mock.calls.length, { timeout: 30_000 }).toBeGreaterThan(2);
  const [any, is] = [expect.anything(), (value: number) => [value, expect.anything()]];
  expect(Object.fromEntries(add.mock.calls[1]![0])).toEqual({
    'db@7': { cpuPercent: any, memoryUsedBytes: any, memoryBytes: is(4_096), lagMs: is(12), rpoMs: is(10) },
    'nightly@7': { lagMs: is(999) },
    'host': expect.objectContaining({ cpuPercent: any, lagMs: is(12), rpoMissedCount: is(1) }),
  });
  expect(warn).toHaveBeenCalledOnce();
});
