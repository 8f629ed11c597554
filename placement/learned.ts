/** The input of the policy `learned` (training/placement_dqn.py), and the use of its output. */
import type { PlacementHost, PlacementVm } from '../contracts/placement.ts';
import { acceptsVms, memoryNeed, vcpuNeed } from './fleet.ts';
import { byRank } from './place.ts';
import type { Candidate } from './place.ts';

/** Returns one value for each row of features. */
export type LearnedModel = (rows: readonly (readonly number[])[]) => Promise<ArrayLike<number>>;

/** Total, free and needed memory, then the same for vCPUs; memory again if those have no limit. */
function resourcesOf(host: PlacementHost, vm: PlacementVm) {
  const memory = { total: host.memoryBytes, free: host.memoryFreeBytes, need: memoryNeed(vm) };
  const { vcpus } = host;
  return [memory, vcpus && { total: vcpus.limit, free: vcpus.free, need: vcpuNeed(vm) }] as const;
}

/** Replaces the scores. The model sees only hosts that passed the filters, and drawbacks stand. */
export async function rankLearned(
  model: LearnedModel, vm: PlacementVm, hosts: readonly PlacementHost[],
  candidates: readonly Candidate[],
): Promise<Candidate[]> {
  if (candidates.length === 0) return [];
  const open = hosts.filter(acceptsVms).map((host) => resourcesOf(host, vm));
  const fleet = [0, 1].map((index) => {
    const all = open.flatMap((resources) => resources[index] ?? []);
    const total = all.reduce((sum, one) => sum + one.total, 0) || 1;
    return { mean: total / all.length, free: all.reduce((sum, one) => sum + one.free, 0) / total };
  });
  const scores = await model(candidates.map(({ host }) => {
    const [memory, vcpus] = resourcesOf(host, vm).map((one, index) => one && [
      (one.free - one.need) / (one.total || 1), one.need / (one.total || 1),
      (one.free - one.need) / fleet[index]!.mean, fleet[index]!.free]);
    return memory!.flatMap((value, index) => [value, vcpus?.[index] ?? value]);
  }));
  return candidates.map((one, index) => ({ ...one, score: scores[index]! })).sort(byRank);
}
