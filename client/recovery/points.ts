/** Lists a VM's recovery points, and deletes its branches. */
import { CodedError } from '../../contracts/failures.ts';
import type { Branch, Point, PointId } from '../../contracts/recovery/repository.ts';
import type { Repository } from '../../lib/repository/repository.ts';
import { earlierMark, readHistory } from '../../lib/repository/vm-history.ts';
import type { ClientContext } from '../context.ts';
import { readVmName } from '../parse.ts';
import { openRepository, readRepositories } from './repositories.ts';

/** The branches of every VM that had this name, in the named repository, its own, or all. */
async function branchesOf(context: ClientContext, vm: string, name: string | undefined) {
  const entry = await (await context.backend.ledger()).readVm(readVmName(vm));
  const only = name ?? entry?.protection?.repository;
  const found: { name: string; repository: Repository; branch: Branch; earlierVm?: true }[] = [];
  for (const one of only === undefined ? await readRepositories(context) : [{ name: only }]) {
    const repository = await openRepository(context, one.name);
    const history = await readHistory(repository, vm, entry);
    found.push(...[...history.earlier, ...history.own].map((branch) =>
      ({ name: one.name, repository, branch, ...earlierMark(history, branch.branch) })));
  }
  return found;
}

export type ListedPoint = Omit<Point, 'spec' | 'details'>
  & { readonly repository: string; readonly salvage: boolean; readonly earlierVm?: true };

/** A VM's points, newest first. It needs no such VM in the cluster. */
export async function readPoints(context: ClientContext, vm: string, query: {
  readonly from?: string | undefined; readonly countMax: number; readonly capturedUntilMs?: number;
}): Promise<ListedPoint[]> {
  const { from, ...range } = query;
  const points: ListedPoint[] = [];
  const branches = await branchesOf(context, vm, from);
  for (const { name, repository, branch: { vm: id, branch, salvage }, ...mark } of branches) {
    for (const point of await repository.listPoints({ vm: id, branch, ...range })) {
      const { spec: _spec, details: _details, ...rest } = point;
      points.push({ ...rest, repository: name, salvage, ...mark });
    }
  }
  return points.sort((a, b) => b.capturedAtMs - a.capturedAtMs || b.storedAtMs - a.storedAtMs)
    .slice(0, query.countMax);
}

/** The times of all points of a VM, without reading each of them. */
export async function outlinePoints(context: ClientContext, name: string, from?: string) {
  const outlines = [];
  for (const { repository, branch: { vm, branch } } of await branchesOf(context, name, from)) {
    outlines.push(await repository.outline({ vm, branch }));
  }
  return outlines.flat();
}

/** Deletes all points of a branch that no VM of this cluster writes to. */
export async function deleteUnusedBranch(
  context: ClientContext, name: string, vm: string, branch: string,
): Promise<Omit<PointId, 'sequence'>> {
  const found = (await branchesOf(context, readVmName(vm), name))
    .find((one) => one.branch.branch === branch && one.branch.newest !== null);
  if (found === undefined) throw new CodedError('repository/no-point', `${vm} in ${branch}`);
  const { vm: id, seal, head } = found.branch;
  const entry = await (await context.backend.ledger()).readVm(readVmName(vm));
  // A host of another cluster proves with its heartbeats that it still uses the branch.
  const isWritten = await found.repository.storeTimeMs() - head.storedAtMs < 60_000;
  if (seal === null && (isWritten || entry?.protection?.branch === branch)) {
    throw new CodedError('input/invalid',
      `${vm} still uses ${branch}; run \`novacron unprotect ${vm}\` and wait a minute`);
  }
  await found.repository.deleteBranch({ vm: id, branch });
  return { vm: id, branch };
}
