/** Finds the points that the members of a consistency group took together. */
import { currentBranch } from '../../contracts/recovery/repository.ts';
import type { BranchId, Point } from '../../contracts/recovery/repository.ts';
import type { Repository } from './repository.ts';

/** Sets are a minute apart, so this reaches back many of them at any RPO. */
const pointCountMax = 1_000;

/** The branch's point in the newest set that every member has stored; null if there is none. */
async function newestSetPoint(store: Repository, own: BranchId): Promise<Point | null> {
  const pointsOf = (branch: BranchId) => store.listPoints({ ...branch, countMax: pointCountMax });
  const sets = new Map<string, Set<string | undefined>>();
  const setsOf = async (vm: string): Promise<Set<string | undefined>> => {
    const branches = await store.listBranches(vm);
    // A member that was recovered first has its sets on the branch that was sealed.
    const current = currentBranch(branches);
    const names = [current?.branch, current?.parent?.branch].filter((name) => name !== undefined);
    const points = await Promise.all(names.map((branch) => pointsOf({ vm, branch })));
    return new Set(points.flat().map(({ group }) => group?.id));
  };
  for (const point of await pointsOf(own)) {
    if (point.group == null) continue;
    const { id, members } = point.group;
    for (const vm of members.filter((one) => !sets.has(one))) sets.set(vm, await setsOf(vm));
    if (members.every((vm) => sets.get(vm)?.has(id))) return point;
  }
  return null;
}

/** The point that fits those of the other members; null if that is simply the VM's newest. */
export async function findGroupPoint(store: Repository, newest: Point): Promise<Point | null> {
  const point = await newestSetPoint(store, { vm: newest.vm, branch: newest.branch });
  if (newest.consistency !== 'stopped') return point;
  // Once the group has a set without a stopped member, that member's closing point fits it.
  for (const vm of point?.group?.members.filter((one) => one !== newest.vm) ?? []) {
    const branch = currentBranch(await store.listBranches(vm))?.branch;
    const theirs = branch === undefined ? null : await newestSetPoint(store, { vm, branch });
    if (theirs?.group?.members.includes(newest.vm) === false) return null;
  }
  return point;
}
