/**
 * Starts the VMM of a migration's target, with the VM's baseline in its memory file and disks. If
 * that fails, a second VMM starts with empty files.
 */
import type { Incarnation } from '../../../contracts/identity.ts';
import { neededDiskBytes } from '../../../contracts/runner.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import type { VmMonitor } from '../../hypervisor/vm-monitor.ts';
import type { VmOrigin } from '../../hypervisor/disk/vm-origin.ts';
import type { HostContext } from '../host-context.ts';
import { newIncarnation } from '../vm/vm-operations.ts';
import { bootFileFetcher } from './boot-file-transfer.ts';

export interface IncomingVmm {
  readonly monitor: VmMonitor;
  readonly incarnation: Incarnation;
  /** Its files hold data, which the source may skip after comparing hashes. */
  readonly isFilled: boolean;
  /** It waits for device state already. */
  readonly isArmed: boolean;
}

/**
 * Runs `prepare` with a new VMM that will run under `epoch`, a second time if the first had a
 * baseline and failed.
 */
export async function withNewVmm(
  context: HostContext,
  { running, epoch, origin }: {
    readonly running: RunningVm; readonly epoch: number; readonly origin?: VmOrigin;
  },
  prepare: (vmm: IncomingVmm) => Promise<void>,
): Promise<void> {
  const { hypervisor, baselines, memory, facts, log } = context;
  const { name: vm, memoryBytes } = running;
  await baselines.makeRoom(vm, { memoryBytes: 0, diskBytes: neededDiskBytes(running) });
  // This QEMU may not know a flag that it cannot offer.
  const cpuFlagsOff = (running.cpuFlagsOff ?? []).filter((flag) => facts.cpuFlags.includes(flag));
  let isFilled = false;
  const attempt = async (): Promise<void> => {
    const incarnation = newIncarnation();
    const launch = (): Promise<VmMonitor> => hypervisor.createTarget({
      running, incarnation, epoch, cpuFlagsOff, origin,
      fetchBootFile: bootFileFetcher(context, running),
      fill: async (ground) => {
        if (context.switchedOff().includes('state-sync')) await baselines.clear(vm);
        isFilled = await baselines.restore(ground, running);
      },
    });
    const monitor = await memory.admit({ vm, memoryBytes, isArrival: true }, launch);
    await prepare({ monitor, incarnation, isFilled, isArmed: false });
  };
  try {
    await attempt();
  } catch (error) {
    if (!isFilled) throw error;
    log.warn({ vm, error: String(error) }, 'not prepared with its baseline, which is gone now');
    await attempt();
  }
}
