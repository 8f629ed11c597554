/** Finds a recovery point from what an operator knows: a VM's name, and a time or a point's id. */
import { CodedError } from '../../contracts/failures.ts';
import { parseSnapshotPoint } from '../../contracts/guest/snapshot.ts';
import type { CaptureDetails } from '../../contracts/recovery/protection.ts';
import { currentBranch } from '../../contracts/recovery/repository.ts';
import type { Point } from '../../contracts/recovery/repository.ts';
import { parsePointText } from '../../contracts/recovery/restore.ts';
import { findGroupPoint } from './group-sets.ts';
import type { Repository } from './repository.ts';
import { listSnapshots, noSnapshot } from './snapshots.ts';

const newestOf = (points: readonly (Point | null | undefined)[]): Point | null =>
  points.reduce<Point | null>((best, point) =>
    (point != null && point.capturedAtMs >= (best?.capturedAtMs ?? 0) ? point : best), null);

/** `point` is `latest`, `BRANCH/SEQUENCE`, `snapshot:NAME`, or a time: the newest up to it. */
export async function findPoint(
  repository: Repository,
  query: { readonly vm: string; readonly id?: string | undefined; readonly point: string },
): Promise<Point> {
  const vm = query.id ?? query.vm;
  const snapshot = parseSnapshotPoint(query.point);
  const named = snapshot === null ? parsePointText(query.point)
    : (await listSnapshots(repository, vm)).find(({ name }) => name === snapshot);
  if (named === undefined) throw noSnapshot(query.vm, snapshot ?? '');
  if (named !== null) {
    const { branch, sequence } = named;
    const reader = await repository.openPoint({ vm, branch, sequence });
    await reader.close();
    return reader.point;
  }
  const branches = await repository.listBranches(vm);
  const isLatest = query.point === 'latest';
  const capturedUntilMs = Date.parse(query.point);
  const point = isLatest ? currentBranch(branches)?.newest : newestOf(await Promise.all(
    branches.filter(({ salvage }) => !salvage).map(async ({ branch }) =>
      (await repository.listPoints({ vm, branch, capturedUntilMs, countMax: 1 }))[0])));
  if (point != null) return point;
  throw new CodedError('repository/no-point',
    `${query.vm} has none ${isLatest ? 'yet' : `at or before ${query.point}`}`);
}

/** The point that a recovery would boot in place of a VM's newest: that of its group's last set. */
export async function recoveryPointOf(repository: Repository, newest: Point): Promise<Point> {
  const group = (newest.details as Partial<CaptureDetails> | undefined)?.protection?.group ?? null;
  return (group === null ? null : await findGroupPoint(repository, newest)) ?? newest;
}
