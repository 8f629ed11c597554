/** Snapshots: recovery points that a pin keeps under a name. */
import { CodedError } from '../../contracts/failures.ts';
import { snapshotCountMax, type Snapshot } from '../../contracts/guest/snapshot.ts';
import type { PointId } from '../../contracts/recovery/repository.ts';
import type { Repository } from './repository.ts';

/** No host's name begins with a hyphen, so no restore's pin is taken for a snapshot. */
const prefix = '-snapshot-';
const foreverMs = 2 ** 53;

type Found = Omit<Snapshot, 'repository'>;

/** Oldest first. */
export const listSnapshots = async (repository: Repository, vm: string): Promise<Found[]> =>
  (await repository.listPins(vm)).filter(({ holder }) => holder.startsWith(prefix))
    .map(({ holder, atMs, branch, sequence }) =>
      ({ name: holder.slice(prefix.length), createdAtMs: atMs, vm, branch, sequence }))
    .sort((a, b) => a.createdAtMs - b.createdAtMs || a.sequence - b.sequence);

export const noSnapshot = (vm: string, name: string): CodedError =>
  new CodedError('repository/no-point', `${vm} has no snapshot ${name}`);

/** Idempotent. Failure: input/invalid. */
export async function keepSnapshot(
  repository: Repository, point: PointId, name: string,
): Promise<void> {
  const all = await listSnapshots(repository, point.vm);
  const same = all.find((one) => one.name === name);
  if (same !== undefined && (same.branch !== point.branch || same.sequence !== point.sequence)) {
    throw new CodedError('input/invalid',
      `${point.vm} has a snapshot ${name}; delete it, or choose another name`);
  }
  if (same === undefined && all.length >= snapshotCountMax) {
    throw new CodedError('input/invalid', `${point.vm} has ${all.length} snapshots; delete some`);
  }
  await repository.pin({ point, holder: prefix + name, ttlMs: foreverMs });
}

/** Retention then treats the point like any other. */
export const dropSnapshot = (repository: Repository, { vm, name }: Found): Promise<void> =>
  repository.unpin({ vm, holder: prefix + name });
