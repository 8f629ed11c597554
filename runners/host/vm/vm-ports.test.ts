import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { incarnation, vmName } from '../../../contracts/identity.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import type { VmMonitor } from '../../hypervisor/vm-monitor.ts';
import { sourceVmm, targetVmm, type TargetPlace } from './vm-ports.ts';

/** After this QEMU fails the requests of a volume that is away (command-line.ts), and STOP ends. */
const reconnectMs = 120_000;

test('a VMM that was told to stop is waited for as long as its volume may be away', async () => {
  const waits: (number | undefined)[] = [];
  const vmm = sourceVmm({
    hypervisor: {} as Hypervisor, vm: vmName('web'), incarnation: incarnation('1'.repeat(32)),
    // No such process: its priority can't be raised, which is no matter.
    vmmPid: 2 ** 30,
    monitor: {
      qmp: { onEvent: () => () => undefined, gone: new Promise(() => undefined) },
      stopVcpus: async (timeoutMs?: number) => {
        waits.push(timeoutMs);
        return { vmmStampUs: 5_000, receivedAtMs: 0 };
      },
    } as unknown as VmMonitor,
  });
  expect(await vmm.stop()).toEqual({ eventMs: 5 });
  vmm.moveOver();
  expect(waits).toEqual([expect.any(Number)]);
  expect(waits[0]).toBeGreaterThan(reconnectMs);
});

test.each([
  { state: 'dead', isDeclined: true, record: { version: 1, guardPid: 2 ** 30, vmmPid: 2 ** 30, guardStartTime: 1, vmmStartTime: 1 } },
  { state: 'unknown', isDeclined: false, record: 'damaged' },
])('a failed clean-up of a target VMM that is $state is logged, not thrown', async ({ isDeclined, record }) => {
  const directory = mkdtempSync(join(tmpdir(), 'novacron-ports-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const guardFile = join(directory, 'guard.json');
  writeFileSync(guardFile, JSON.stringify(record));
  const logged: unknown[] = [];
  const vmm = targetVmm({
    hypervisor: { paths: () => ({ guardFile }), killVm: () => Promise.reject(new Error('ENOSPC')) },
    monitor: { qmp: { onEvent: () => () => undefined, gone: new Promise(() => undefined) } },
    log: { error: (fields: unknown) => logged.push(fields) },
  } as unknown as TargetPlace);
  expect(await vmm.kill()).toBe(isDeclined);
  expect(logged).toMatchObject([{ error: 'Error: ENOSPC' }]);
});
