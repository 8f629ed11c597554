/** The policy `cost` beside one cloud, and beside the solver's optimum. */
import { loadSolver } from '../../../client/placement/highs.ts';
import type { PlacementHost, PlacementVm } from '../../../contracts/placement.ts';
import { gib } from '../../../contracts/units.ts';
import { memoryNeed } from '../../../placement/fleet.ts';
import { priceOf } from '../../../placement/policies.ts';
import { solveBatch } from '../../../placement/solver.ts';
import { publicPrices } from '../../../contracts/cloud/public-prices.ts';
import { syntheticWorkload } from './fleets.ts';
import type { Random, Shape, Workload } from './fleets.ts';
import { fill, sum } from './measures.ts';

/** The size in an instance type's name; null for burstable and unknown types. */
function shapeOf(type: string): Shape | null {
  const [, kind, cores] = /^e2-(highcpu|standard|highmem)-(\d+)$/.exec(type) ?? [];
  if (kind) return [+cores!, +cores! * (kind === 'highcpu' ? 1 : kind === 'standard' ? 4 : 8)];
  const [, family, factor, large] = /^([cmr])6.\.(\d*)(x?large)$/.exec(type) ?? [];
  const [, series, count, small] = /^Standard_([DE])(\d+)(l?)/.exec(type) ?? [];
  const vcpus = family ? (large === 'large' ? 2 : 4 * Number(factor || 1)) : Number(count);
  const ratio = family === 'c' || small ? 2 : family === 'r' || series === 'E' ? 8 : 4;
  return Number.isNaN(vcpus) ? null : [vcpus, vcpus * ratio];
}

/** For each cloud with list prices, the hourly price of the cheapest type that fits a VM. */
const clouds = Object.values(publicPrices).map((prices) => (vm: PlacementVm): number =>
  Math.min(...Object.entries<number>(prices?.instances ?? {}).flatMap(([type, usd]) => {
    const [vcpus, gibCount] = shapeOf(type) ?? [0, 0];
    return vcpus >= vm.vcpuCount! && gibCount * gib >= vm.memoryBytes ? [usd] : [];
  })));
const bestCloudUsd = (vm: PlacementVm): number => Math.min(...clouds.map((usdOf) => usdOf(vm)));

const hostUsd = (vm: PlacementVm, host: PlacementHost): number =>
  priceOf(host) * memoryNeed(vm) / gib;
const hostsUsd = ({ hosts, vms }: Workload): number =>
  sum(vms, (vm) => hostUsd(vm, hosts.find(({ host }) => host === vm.host)!));

/** 600 VMs on 40 hosts; those that fit none burst to their cheapest cloud. */
export async function measureSaving(random: Random) {
  const workload = syntheticWorkload(random, 40, 600);
  const placed = await fill('cost', workload, 'skip');
  const burst = workload.vms.filter(({ vm }) => !placed.vms.some((one) => one.vm === vm));
  const oneCloudUsd = Math.min(...clouds.map((usdOf) => sum(workload.vms, usdOf)));
  return {
    costSavingOverOneCloud: 1 - (hostsUsd(placed) + sum(burst, bestCloudUsd)) / oneCloudUsd,
    costSavingWithoutHosts: 1 - sum(workload.vms, bestCloudUsd) / oneCloudUsd,
  };
}

/** How much more than the proven optimum it pays: the mean of five batches of 30 VMs on 8 hosts. */
export async function measureGap(random: Random): Promise<number | null> {
  const solve = await loadSolver({ seconds: 20, isExact: true });
  const gaps: number[] = [];
  for (let batch = 0; batch < 5; batch += 1) {
    const { hosts, vms: requests } = syntheticWorkload(random, 8, 30);
    const greedy = await fill('cost', { hosts, vms: requests }, 'skip');
    const vms = requests.filter(({ vm }) => greedy.vms.some((one) => one.vm === vm));
    const best = solveBatch({ hosts, vms }, solve, hostUsd);
    if (best === null) return null;
    const optimum = hostsUsd({ hosts, vms: vms.map((vm) => ({ ...vm, host: best.get(vm.vm)! })) });
    gaps.push(hostsUsd(greedy) / optimum - 1);
  }
  return sum(gaps, (gap) => gap) / gaps.length;
}
