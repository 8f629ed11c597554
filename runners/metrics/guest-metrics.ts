/** CPU, memory, disk and network use of each VM, as its host sees it. No guest agent is needed. */
import { readFile, stat } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Registry } from 'prom-client';
import { z } from 'zod';
import type { VmName } from '../../contracts/identity.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { diskDevice } from '../hypervisor/hardware/devices.ts';
import type { Hypervisor } from '../hypervisor/hypervisor.ts';
import { registerCollected, type Sample } from './collected.ts';

/** USER_HZ, which is fixed in Linux's ABI. */
const ticksPerSecond = 100;
/** A VMM that is slower has no disk series in this scrape. */
const monitorWaitMs = 1_000;

const blockStats = z.array(z.object({
  qdev: z.string().default(''),
  stats: z.object({
    rd_bytes: z.number(), wr_bytes: z.number(),
    rd_operations: z.number(), wr_operations: z.number(),
  }),
}));

export interface Guests {
  readonly hypervisor: Hypervisor;
  readonly isMoving: (vm: VmName) => boolean;
}

/** User and system time in /proc/PID/stat. The command name before them may contain spaces. */
export function cpuSecondsOf(procStat: string): number {
  const fields = procStat.slice(procStat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
}

/** Bytes by tap in /proc/net/dev, from the guest's side: a tap receives what its guest sends. */
export const tapBytesOf = (netDev: string) => new Map(netDev.split('\n').slice(2).map((line) => {
  const [name = '', ...counts] = line.trim().split(/[:\s]+/);
  return [name, { transmit: Number(counts[0]), receive: Number(counts[8]) }];
}));

async function readBlockStats({ hypervisor, isMoving }: Guests, vm: VmName) {
  // A query must not queue before the commands of a switchover.
  if (isMoving(vm)) return [];
  const query = hypervisor.monitor(vm)
    .then(({ qmp }) => qmp.execute('query-blockstats', { reply: blockStats })).catch(() => []);
  return Promise.race([query, sleep(monitorWaitMs, [], { ref: false })]);
}

export const readTaps = async () => tapBytesOf(await readFile('/proc/net/dev', 'utf8'));

export interface Guest {
  readonly vm: VmName;
  readonly pid: number | null;
  readonly spec: Pick<VmSpec, 'vcpuCount' | 'memoryBytes'>;
  readonly cpuSeconds: number;
  readonly residentBytes: number;
  readonly disks: readonly ({ disk: string } & z.infer<typeof blockStats>[number]['stats'])[];
  readonly nics: readonly { nic: string; transmit: number; receive: number }[];
}

export async function readGuest(
  guests: Guests, vm: VmName, taps: ReturnType<typeof tapBytesOf>,
): Promise<Guest> {
  const { hypervisor } = guests;
  const [spec, { memoryPath }, pid, blocks] = await Promise.all([
    hypervisor.spec(vm), hypervisor.identity(vm), hypervisor.vmmPid(vm), readBlockStats(guests, vm),
  ]);
  return {
    vm, pid, spec, cpuSeconds: cpuSecondsOf(await readFile(`/proc/${pid}/stat`, 'utf8')),
    residentBytes: (await stat(memoryPath ?? '')).blocks * 512,
    disks: spec.disks.flatMap(({ name }) => blocks
      .filter(({ qdev }) => qdev.split('/').includes(diskDevice(name)))
      .map(({ stats }) => ({ disk: name, ...stats }))),
    nics: spec.nics.flatMap(({ name }) => {
      const bytes = taps.get(hypervisor.tapName(vm, name));
      return bytes === undefined ? [] : [{ nic: name, ...bytes }];
    }),
  };
}

export function registerGuestMetrics(registry: Registry, guests: Guests): void {
  const read = async (): Promise<Guest[]> => {
    const taps = await readTaps();
    const all = await Promise.allSettled(
      (await guests.hypervisor.living()).map((vm) => readGuest(guests, vm, taps)));
    // A VM may end while it is read.
    return all.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
  };
  const perVm = (value: (guest: Guest) => number) => ({
    labelNames: ['vm'],
    samples: (all: Guest[]): Sample[] => all.map((guest) => [{ vm: guest.vm }, value(guest)]),
  });
  const perDisk = (unit: 'bytes' | 'operations') => ({
    labelNames: ['vm', 'disk', 'direction'],
    samples: (all: Guest[]) => all.flatMap(({ vm, disks }) => disks.flatMap((one): Sample[] => [
      [{ vm, disk: one.disk, direction: 'read' }, one[`rd_${unit}`]],
      [{ vm, disk: one.disk, direction: 'write' }, one[`wr_${unit}`]],
    ])),
  });
  registerCollected(registry, read, [
    { name: 'novacron_vm_cpu_seconds_total', ...perVm(({ cpuSeconds }) => cpuSeconds),
      help: 'CPU time of the VM\'s QEMU process, including device emulation' },
    { name: 'novacron_vm_vcpus', help: 'Virtual CPUs', ...perVm(({ spec }) => spec.vcpuCount) },
    { name: 'novacron_vm_memory_bytes', ...perVm(({ spec }) => spec.memoryBytes),
      help: 'Memory in the VM\'s spec' },
    { name: 'novacron_vm_memory_resident_bytes', ...perVm(({ residentBytes }) => residentBytes),
      help: 'Host memory behind the pages that the guest has touched' },
    { name: 'novacron_vm_disk_bytes_total', ...perDisk('bytes'),
      help: 'Bytes that the guest read and wrote; absent while it migrates' },
    { name: 'novacron_vm_disk_operations_total', ...perDisk('operations'),
      help: 'Reads and writes of the guest; absent while it migrates' },
    { name: 'novacron_vm_network_bytes_total', labelNames: ['vm', 'nic', 'direction'],
      help: 'Bytes that the guest received and transmitted',
      samples: (all) => all.flatMap(({ vm, nics }) => nics.flatMap((one) =>
        (['receive', 'transmit'] as const).map((direction): Sample =>
          [{ vm, nic: one.nic, direction }, one[direction]]))) },
  ]);
}
