/** Backups in a recovery repository: points without disks, with one branch for each series. */
import { basename } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import type { Point } from '../../../contracts/recovery/repository.ts';
import type { VmSpec } from '../../../contracts/runner.ts';
import type { BackupName } from '../../../contracts/status/cluster-backup.ts';
import { BackupStore } from '../../../lib/cluster-backup/store.ts';
import type { Repository } from '../../../lib/repository/repository.ts';

/** Longer than any VM's name. */
const vm = 'novacron-cluster-backups-of-the-control-plane';

export async function addToRepository(
  repository: Repository, path: string, { series, takenAtMs }: BackupName, spoolDirectory: string,
): Promise<void> {
  const opened = await repository.openWriter({ vm, branch: series, epoch: 1, spoolDirectory });
  const { outcome } = opened.outcome !== 'accepted' ? opened : await opened.writer.commit({
    capturedAtMs: takenAtMs, consistency: 'stopped', files: { backup: path },
    spec: { name: vm } as VmSpec, details: { name: basename(path) },
  }).finally(() => opened.writer.close());
  if (outcome === 'accepted') return;
  throw new CodedError('repository/refused', `the branch ${series} is ${outcome}`);
}

async function savePoint(repository: Repository, point: Point, dir: string): Promise<string> {
  const path = new BackupStore(dir).pathOf(String(point.details?.['name']));
  const reader = await repository.openPoint(point);
  await reader.saveFile({ name: 'backup', path }).finally(() => reader.close());
  return path;
}

/** Saves the newest backup of each series in `dir`. Returns their paths, newest first. */
export async function fetchFromRepository(repository: Repository, dir: string): Promise<string[]> {
  const paths: string[] = [];
  for (const { newest } of await repository.listBranches(vm)) {
    if (newest !== null) paths.push(await savePoint(repository, newest, dir));
  }
  return paths.toSorted().toReversed();
}
