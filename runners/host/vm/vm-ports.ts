/** Adapters from real VMMs to the ports of a migration (migration/ports.ts). */
import type { Logger } from 'pino';
import { CodedError } from '../../../contracts/failures.ts';
import { wallClockStepMs } from '../../../lib/wall-clock.ts';
import type { Incarnation, VmName } from '../../../contracts/identity.ts';
import { calmVmm, type MigrationWork, raiseSession, raiseProcess } from '../../cpu-priority.ts';
import { closeExports } from '../../hypervisor/disk/mirror.ts';
import { isVmmDead } from '../../hypervisor/guard-process.ts';
import { saveArrivedState } from '../../hypervisor/hardware/state-files.ts';
import type { Heir, Hypervisor } from '../../hypervisor/hypervisor.ts';
import type { VcpuStamp, VmMonitor } from '../../hypervisor/vm-monitor.ts';
import { holdBeforeResume } from '../fault-injection/hold-before-resume.ts';
import type { SourceVmm, Stamped, TargetVmm } from '../migration/ports.ts';

export interface VmmPlace {
  readonly hypervisor: Hypervisor;
  readonly monitor: VmMonitor;
  readonly vm: VmName;
  readonly incarnation: Incarnation;
  readonly vmmPid: number;
}
export interface SourcePlace extends VmmPlace {
  /** Keeps replication's snapshots out of the switchover. */
  readonly switchover?: { readonly begin: () => Promise<void>; readonly end: () => void };
}
/** The incoming VMM, which a lab may hold before its first instruction (hold-before-resume.ts). */
export interface TargetPlace extends VmmPlace {
  readonly holdDirectory: string | null;
  readonly hasDisks: boolean;
  /** Lets replication track the guest's writes from its first instruction here. */
  readonly trackWrites: () => Promise<void>;
  /** Takes over the received data if the VMM is killed. */
  readonly heir: Heir;
  readonly log: Pick<Logger, 'error'>;
}

/** Loading waits for the source's whole pre-copy, which the move's own deadline bounds, ms. */
const loadTimeoutMs = 2 ** 31 - 1;

/**
 * After `stop` a VMM replies only when guest I/O is drained, and a caller that gave up would leave
 * the VM paused. So an unreachable volume is waited for, until the VMM exits.
 */
const drainTimeoutMs = 2 ** 31 - 1;

/** QEMU's stamps follow the wall clock when it is set, and the runner's clock does not. */
const stamped = ({ vmmStampUs }: VcpuStamp): Stamped =>
  ({ eventMs: vmmStampUs / 1000 - wallClockStepMs() });

/** Resolves when the VMM is gone or its guest shut down: vmm/gone or vm/stopped-itself. */
function endOf(monitor: VmMonitor): Promise<CodedError> {
  const end = Promise.withResolvers<CodedError>();
  const stop = monitor.qmp.onEvent((event) => {
    if (event.name !== 'SHUTDOWN') return;
    const reason = String(event.data['reason'] ?? 'no reason given');
    end.resolve(event.data['guest'] === false
      ? new CodedError('vmm/gone', `it was told to end (${reason})`)
      : new CodedError('vm/stopped-itself', `the guest shut down (${reason})`));
  });
  void monitor.qmp.gone.then(end.resolve);
  void end.promise.then(stop);
  return end.promise;
}

/** What one move has raised this process's session for; nothing is raised again once it is calm. */
function moveCpu(): { readonly raise: (work: MigrationWork) => void; readonly calm: () => void } {
  const raised = new Map<MigrationWork, { readonly over: () => void }>();
  let isOver = false;
  return {
    raise: (work) => {
      if (!isOver && !raised.has(work)) raised.set(work, raiseSession(work));
    },
    calm: () => {
      isOver = true;
      for (const level of raised.values()) level.over();
    },
  };
}

/** The running VMM at the source. */
export function sourceVmm(place: SourcePlace): SourceVmm {
  const cpu = moveCpu();
  return {
    incarnation: place.incarnation,
    ended: endOf(place.monitor),
    stop: async () => {
      await place.switchover?.begin();
      cpu.raise('blackout');
      await raiseProcess(place.vmmPid, { session: false });
      const stamp = await place.monitor.stopVcpus(drainTimeoutMs);
      // The blackout waits for this VMM now, and none of its vCPUs runs.
      void raiseProcess(place.vmmPid, { session: true });
      return stamped(stamp);
    },
    sendDeviceState: async (socketPath) => {
      await place.monitor.migrateDeviceState(socketPath);
    },
    resume: async () => {
      const stamp = await place.monitor.cont();
      await calmVmm(place.vmmPid);
      return stamped(stamp);
    },
    requireRoom: () => place.monitor.requireRoom(),
    copying: () => cpu.raise('copy'),
    moveOver: () => {
      cpu.calm();
      place.switchover?.end();
      // Its end, with all of its memory, is in no hurry either.
      void calmVmm(place.vmmPid);
    },
    stamp: (epoch) => place.hypervisor.stampImage({ vm: place.vm, epoch }),
  };
}

/** The incoming VMM at the target. */
export function targetVmm(place: TargetPlace): TargetVmm {
  const { hypervisor, monitor, vm, holdDirectory } = place;
  let resumed = false;
  const cpu = moveCpu();
  monitor.qmp.onEvent((event) => {
    if (event.name === 'RESUME') resumed = true;
  });
  return {
    incarnation: place.incarnation,
    ended: endOf(monitor),
    copying: () => cpu.raise('copy'),
    loaded: async () => {
      await monitor.waitIncomingCompleted(loadTimeoutMs);
      cpu.raise('blackout');
      await saveArrivedState(monitor.qmp, hypervisor.paths(vm));
    },
    // Without disks nothing was exported: a question would only lengthen the blackout.
    closeExports: async () => {
      if (place.hasDisks) await Promise.all([closeExports(monitor.qmp), place.trackWrites()]);
    },
    resume: async () => {
      await holdBeforeResume(holdDirectory, vm);
      const stamp = await monitor.cont();
      void calmVmm(place.vmmPid);
      cpu.calm();
      return stamped(stamp);
    },
    pause: async () => {
      if (await monitor.runState() === 'running') await monitor.stopVcpus();
    },
    goOn: async () => {
      await monitor.cont();
    },
    announce: () => monitor.announceSelf(),
    stamp: (epoch) => hypervisor.stampImage({ vm, epoch }),
    moveOver: cpu.calm,
    kill: async () => {
      cpu.calm();
      try {
        await hypervisor.killVm(vm, place.heir);
        return !resumed;
      } catch (error) {
        place.log.error({ vm, error: String(error) }, 'the incoming VMM was not cleaned up');
        // Without the proof that it is dead nothing may be declined.
        return !resumed && await isVmmDead(hypervisor.paths(vm)).catch(() => false);
      }
    },
  };
}
