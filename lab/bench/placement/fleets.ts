/** The benchmark's hosts and requests: Huawei's sample, and seeded synthetic ones. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { HostName, VmName } from '../../../contracts/identity.ts';
import { vmmOverheadOf } from '../../../contracts/limits.ts';
import type { PlacementHost, PlacementVm } from '../../../contracts/placement.ts';
import type { Labels } from '../../../contracts/placement/rules.ts';
import { gib } from '../../../contracts/units.ts';
import { installationRoot } from '../../../lib/installation.ts';
import { nowhere } from '../../../placement/fleet.ts';

export type Random = () => number;
export type Shape = readonly [vcpus: number, gibCount: number];

/** Empty hosts, and requests in the order of their arrival. */
export interface Workload {
  readonly hosts: readonly PlacementHost[];
  readonly vms: readonly PlacementVm[];
}

export const machineType = 'pc-i440fx-7.2';

const hostOf = ([vcpus, gibCount]: Shape, index: number, labels: Labels = {}): PlacementHost => ({
  host: `h${String(index).padStart(5, '0')}` as HostName, cordoned: false, silent: false,
  segments: [], machineTypes: [machineType], cpuFlags: [], tracks: true, diskFreeBytes: 0, labels,
  memoryBytes: gibCount * gib, memoryFreeBytes: gibCount * gib,
  vcpus: { limit: vcpus, free: vcpus },
});

/** The memory of the guest that needs `neededBytes` in all, or a few bytes less. */
function withoutOverhead(neededBytes: number): number {
  let memoryBytes = neededBytes;
  // The steps alternate around the result, and an odd number of them ends below it.
  for (let step = 0; step < 5; step += 1) memoryBytes = neededBytes - vmmOverheadOf(memoryBytes);
  return memoryBytes;
}

/** The size includes the VMM's overhead, so that the figures compare with other work. */
const vmOf = ([vcpuCount, gibCount]: Shape, index: number): PlacementVm => ({
  vm: `v${index}` as VmName, host: nowhere, vcpuCount, diskBytes: 0, machineType, segments: [],
  memoryBytes: withoutOverhead(gibCount * gib),
});

export function huaweiWorkloads(): Workload[] {
  const text = readFileSync(join(installationRoot, 'lab/bench/placement/huawei.txt'), 'utf8');
  const [hosts = [], ...sequences] = text.trim().split('\n').filter((line) => !line.startsWith('#'))
    .map((line) => line.split(' ').slice(1).flatMap((item) => {
      const [vcpus = 0, gibCount = 0, length = 1] = item.split(/[/*]/).map(Number);
      return Array.from({ length }, (): Shape => [vcpus, gibCount]);
    }));
  return sequences.map((shapes) =>
    ({ hosts: hosts.map((shape, index) => hostOf(shape, index)), vms: shapes.map(vmOf) }));
}

const pick = <T>(random: Random, values: readonly T[]): T =>
  values[Math.floor(random() * values.length)]!;

/** Racks of four hosts in two regions, at $0.002 to $0.008 per GiB and hour. */
export function syntheticWorkload(random: Random, hostCount: number, vmCount: number): Workload {
  return {
    hosts: Array.from({ length: hostCount }, (_, index) => {
      const [vcpus, rack] = [pick(random, [64, 96, 128]), Math.floor(index / 4)];
      return hostOf([vcpus, vcpus * pick(random, [2, 3, 4])], index, {
        rack: `r${rack}`, region: rack % 2 === 0 ? 'eu' : 'us',
        price: (0.002 + 0.006 * random()).toFixed(4),
      });
    }),
    vms: Array.from({ length: vmCount }, (_, index) => {
      const vcpus = pick(random, [2, 2, 4, 4, 8, 8, 16, 32]);
      return vmOf([vcpus, vcpus * pick(random, [2, 4])], index);
    }),
  };
}

const groupRules = [
  'apart app=%', 'apart app=% by rack', 'together app=% by rack', 'on region=eu',
  'prefer together app=%',
];

/** Gives a quarter of the VMs a label and a rule, in groups of three. */
export const withRules = (vms: readonly PlacementVm[]): PlacementVm[] => vms.map((vm, index) => {
  const group = Math.floor(index / 12);
  return index % 12 >= 3 ? vm : { ...vm, labels: { app: `a${group}` },
    rules: [groupRules[group % groupRules.length]!.replace('%', `a${group}`)] };
});

/** Counts the VMs that break a hard rule of `withRules`, without the product's code for rules. */
export function countViolations({ hosts, vms }: Workload): number {
  const labels = new Map(hosts.map((host) => [host.host, host.labels ?? {}]));
  const groups = Map.groupBy(vms, (vm) => vm.labels?.['app']);
  return vms.filter((vm) => {
    const [rule = ''] = vm.rules ?? [];
    if (rule.startsWith('on')) return labels.get(vm.host)?.['region'] !== 'eu';
    if (rule === '' || rule.startsWith('prefer')) return false;
    const domainOf = ({ host }: PlacementVm) =>
      (rule.endsWith('rack') ? labels.get(host)?.['rack'] : host);
    return groups.get(vm.labels?.['app'])!.some((peer) =>
      peer !== vm && (domainOf(peer) === domainOf(vm)) === rule.startsWith('apart'));
  }).length;
}
