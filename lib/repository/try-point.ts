/** Proves that a point opens, before something irreversible relies on it. */
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import type { Point, PointId } from '../../contracts/recovery/repository.ts';
import type { PointReader } from './point-reader.ts';
import type { Repository } from './repository.ts';

/** A plan tries all its points at once, and each reader holds an index in memory. */
const openCountMax = 8;
const opening = new Set<Promise<unknown>>();

export const isDamage = (error: unknown): error is CodedError =>
  error instanceof CodedError && error.code === 'repository/damaged';

/** Reads the point's chain, but none of its blocks. */
export async function tryPoint(
  store: Repository, { vm, branch, sequence }: PointId,
): Promise<Point> {
  while (opening.size >= openCountMax) await Promise.race(opening).catch(() => undefined);
  const tried: Promise<Point> = store.openPoint({ vm, branch, sequence })
    .then((reader) => reader.close().then(() => reader.point))
    .finally(() => opening.delete(tried));
  opening.add(tried);
  return tried;
}

/** Null if the point opens. Other failures than damage are thrown. */
export const damageOf = (store: Repository, point: PointId): Promise<CodedError | null> =>
  tryPoint(store, point).then(() => null, (error: unknown) => {
    if (isDamage(error)) return error;
    throw error;
  });

export const triedFilesPrefix = '.point-';

/** Reads the files without which the point cannot boot, by way of a folder in `parent`. */
export async function trySideFiles(reader: PointReader, parent: string): Promise<void> {
  const folder = await mkdtemp(join(parent, triedFilesPrefix));
  try {
    for (const name of Object.keys(reader.point.files)) {
      await reader.saveFile({ name, path: join(folder, 'file') });
    }
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
