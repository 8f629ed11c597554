/**
 * A simulated VM with all its copies and disks, as nobody in the world can see it, and the promises
 * P1 to P4 of docs/design/ownership.md about them. Memory and disks are the number of writes that
 * they hold.
 */
import { vmName } from '../../../contracts/identity.ts';
import type { HostName, Incarnation, MigrationId, VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import { mib } from '../../../contracts/units.ts';

/** A VMM with its guard; both outlive their runner. */
export interface Vmm {
  readonly incarnation: Incarnation;
  /** The clock of its host. */
  readonly nowMs: () => number;
  /** Null before a cold start. */
  memory: number | null;
  /** Epoch under which the image ran last; null before a cold start. */
  stamp: number | null;
  isPaused: boolean;
  /** When the guard stops it, whatever the runner does. */
  leaseEndMs: number;
  /** The move for which it stands still, or by which it has come. */
  migration: MigrationId | null;
}

interface Disk {
  writeCount: number;
  /** Writers of lower epochs are refused. */
  gate: number;
}

export const isRunning = ({ isPaused, nowMs, leaseEndMs }: Vmm): boolean =>
  !isPaused && nowMs() < leaseEndMs;

export class Guest {
  readonly vm: VmName;
  readonly spec: VmSpec;
  readonly isShared: boolean;
  readonly vmms = new Map<HostName, Vmm>();
  /** Writes that a disk has accepted. */
  writeCount = 0;
  /** Writes that a gate has refused. */
  refusedCount = 0;
  private readonly disks = new Map<HostName | null, Disk>();
  private lastWriter: { readonly epoch: number; readonly incarnation: Incarnation | null }
    = { epoch: 0, incarnation: null };

  constructor(volume: 'local' | 'shared', failover: VmSpec['failover']) {
    this.vm = vmName(`${volume}-${failover}`);
    this.isShared = volume === 'shared';
    const server = { name: 'store', address: '192.0.2.1', port: 7500 };
    this.spec = {
      version: 1, name: this.vm, vcpuCount: 1, memoryBytes: 128 * mib, failover, nics: [],
      machineType: 'pc-i440fx-7.2', cpuModel: 'qemu64',
      boot: { kind: 'kernel', kernel: '/kernel', initrd: null, commandLine: '' },
      disks: [{ name: 'data', format: 'raw', sizeBytes: mib, sourceImage: null,
        volume: volume === 'local' ? volume : { kind: 'shared', name: 'data', server } }],
    };
  }

  diskAt(host: HostName | null): Disk {
    const place = this.isShared ? null : host;
    const disk = this.disks.get(place) ?? { writeCount: 0, gate: 0 };
    this.disks.set(place, disk);
    return disk;
  }

  /** The VMM of a host, if its vCPUs run. */
  runningAt(host: HostName | null): Vmm | null {
    const vmm = host === null ? undefined : this.vmms.get(host);
    return vmm !== undefined && isRunning(vmm) ? vmm : null;
  }

  /**
   * Lets every copy that runs write once, and answers what promise is broken; null for none.
   * Where clocks are further off than leases allow for, two may run, and the gate has to do.
   */
  work({ diskHolder }: VmEntry, areClocksGood: boolean): string | null {
    const running = [...this.vmms].filter(([, vmm]) => isRunning(vmm));
    if (running.length > 1 && (areClocksGood || !this.isShared)) {
      return `P1: it runs on ${running.map(([host]) => host).join(' and ')}`;
    }
    for (const [host, vmm] of running) {
      const broken = this.write(host, vmm);
      if (broken !== null) return broken;
    }
    return this.diskAt(diskHolder).writeCount === this.writeCount
      ? null : `P4: the disk of ${diskHolder} lacks writes`;
  }

  private write(host: HostName, vmm: Vmm): string | null {
    const [disk, last, epoch] = [this.diskAt(host), this.lastWriter, vmm.stamp ?? 0];
    if (epoch < disk.gate) {
      this.refusedCount += 1;
      return null;
    }
    if (epoch < last.epoch || (epoch === last.epoch && vmm.incarnation !== last.incarnation)) {
      return `P2: ${host} writes under epoch ${epoch}, after another VMM under ${last.epoch}`;
    }
    if (vmm.memory !== this.writeCount) return `P3: ${host} runs memory that lacks writes`;
    this.lastWriter = { epoch, incarnation: vmm.incarnation };
    this.writeCount += 1;
    vmm.memory = this.writeCount;
    disk.writeCount = this.writeCount;
    return null;
  }
}
