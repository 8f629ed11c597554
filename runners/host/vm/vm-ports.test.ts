import { expect, test } from 'vitest';
import { incarnation, vmName } from '../../../contracts/identity.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import type { VmMonitor } from '../../hypervisor/vm-monitor.ts';
import { sourceVmm } from './vm-ports.ts';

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
