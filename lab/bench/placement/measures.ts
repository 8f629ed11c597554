/** The benchmark's measurements of packing, rules, rebalancing and decision time. */
import { rankWithModel } from '../../../activities/placement-activities.ts';
import type { HostView, VmEntry } from '../../../contracts/ownership.ts';
import type { PlacementHost, PlacementVm } from '../../../contracts/placement.ts';
import type { PlacementPolicy } from '../../../contracts/placement/rules.ts';
import { refusalOf } from '../../../placement/filters.ts';
import { hostWith, placementHosts, placementVm } from '../../../placement/fleet.ts';
import { rankHosts } from '../../../placement/place.ts';
import { afterMove, planRebalance } from '../../../placement/rebalance.ts';
import { placementTools } from '../../../runners/control/placement-tools.ts';
import { countViolations, machineType, syntheticWorkload, withRules } from './fleets.ts';
import type { Random, Workload } from './fleets.ts';

export type Contender = PlacementPolicy | 'first-fit';

const { model } = placementTools();

async function choose(
  policy: Contender, vm: PlacementVm, hosts: readonly PlacementHost[],
): Promise<PlacementHost | undefined> {
  if (policy === 'first-fit') return hosts.find((host) => refusalOf(vm, host) === null);
  const { candidates, warnings } = await rankWithModel(model, { ...vm, policy }, hosts);
  if (warnings.length > 0) throw new Error(warnings.join('; '));
  return candidates[0]?.host;
}

/** Places the requests in order, up to the first refusal or past every refusal. */
export async function fill(
  policy: Contender, workload: Workload, atRefusal: 'stop' | 'skip',
): Promise<Workload> {
  const [hosts, vms] = [[...workload.hosts], [] as PlacementVm[]];
  for (const vm of workload.vms) {
    const host = await choose(policy, vm, hosts);
    if (host === undefined && atRefusal === 'stop') break;
    if (host === undefined) continue;
    hosts[hosts.indexOf(host)] = hostWith(host, vm);
    vms.push({ ...vm, host: host.host });
  }
  return { hosts, vms };
}

export const sum = <T>(items: readonly T[], of: (item: T) => number): number =>
  items.reduce((total, item) => total + of(item), 0);

export const memoryUsed = ({ hosts }: Workload): number =>
  1 - sum(hosts, (host) => host.memoryFreeBytes) / sum(hosts, (host) => host.memoryBytes);

function rebalanced(policy: PlacementPolicy, { hosts, vms: placed }: Workload) {
  const vms = placed.map((vm): PlacementVm => ({ ...vm, policy }));
  const moves = planRebalance({ hosts, vms, moveCountMax: Infinity });
  let after = hosts;
  for (const { vm: name, source, target } of moves) {
    const at = vms.findIndex(({ vm }) => vm === name);
    after = afterMove(after, vms[at]!, target);
    vms[at] = { ...vms[at]!, host: target, baselineHosts: [source] };
  }
  return { hosts: after, vms, moveCount: moves.length };
}

/** Places VMs with rules, deletes a random third, and rebalances twice without a cooldown. */
export async function measureRules(policy: PlacementPolicy, random: Random) {
  const { hosts, vms } = syntheticWorkload(random, 40, 400);
  const full = await fill(policy, { hosts, vms: withRules(vms) }, 'skip');
  const kept = full.vms.filter(() => random() > 1 / 3);
  const first = rebalanced(policy, { vms: kept, hosts: hosts.map((host) =>
    kept.filter((vm) => vm.host === host.host).reduce(hostWith, host)) });
  return {
    hardRuleViolations: countViolations(full) + countViolations(first),
    firstRunMoves: first.moveCount, secondRunMoves: rebalanced(policy, first).moveCount,
  };
}

/** Times whole decisions, from the ledger's entries to the ranked hosts, at ten VMs a host. */
export function timeDecisions(random: Random, hostCount: number, count: number) {
  const { hosts, vms } = syntheticWorkload(random, hostCount, 10 * hostCount);
  const views = hosts.map(({ host, memoryBytes, labels = {} }) => ({
    cordoned: false, silentForMs: 0, changedAtMs: 0,
    settings: Object.fromEntries(
      Object.entries(labels).map(([key, text]) => [`label.${key}`, text])),
    facts: { name: host, memoryBytes: 2 * memoryBytes, diskFreeBytes: 0, segments: [],
      machineTypes: [machineType], cpuFlags: [], features: ['direct-engine'] },
  }) as unknown as HostView);
  const entries = withRules(vms).map(({ vm, memoryBytes, vcpuCount, labels, rules }, index) => ({
    vm, phase: 'owned', owner: hosts[index % hostCount]!.host, desired: 'running', changedAtMs: 0,
    spec: { name: vm, memoryBytes, vcpuCount, machineType, disks: [], nics: [], labels,
      boot: { kind: 'disk', firmware: 'bios' }, placement: rules && { rules } },
  }) as unknown as VmEntry);
  const policies = ['balanced', 'pack', 'latency', 'cost', 'reliability'] as const;
  const warmUps = 5;
  return Array.from({ length: warmUps + count }, (_, index) => {
    const entry = entries[Math.floor(random() * entries.length)]!;
    const [startMs, startCpu] = [performance.now(), process.threadCpuUsage()];
    rankHosts({ ...placementVm(entry), policy: policies[index % policies.length]! },
      placementHosts(views, entries));
    const { user, system } = process.threadCpuUsage(startCpu);
    return { wallMs: performance.now() - startMs, cpuMs: (user + system) / 1e3 };
  }).slice(warmUps);
}
