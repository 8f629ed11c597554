/** The private directory in which a backup is packed or unpacked, by one process at a time. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../../contracts/failures.ts';
import type { BackupStore } from '../../../lib/cluster-backup/store.ts';

const lockWaitSeconds = 900;

/** The kernel holds the lock, so a crash leaves none. What a crash left inside is removed. */
export async function withWorkspace<T>(
  store: BackupStore, work: (dir: string) => Promise<T>,
): Promise<T> {
  await store.create();
  await using lock = await open(store.directory);
  const [code] = await once(spawn('flock', ['--wait', String(lockWaitSeconds), '3'],
    { stdio: ['ignore', 'ignore', 'ignore', lock.fd] }), 'exit') as [number | null];
  if (code !== 0) {
    throw new CodedError('host/files', `another backup or restore is using ${store.directory}`);
  }
  const dir = join(store.directory, '.work');
  await rm(dir, { recursive: true, force: true });
  await mkdir(dir, { mode: 0o700 });
  return await work(dir).finally(() => rm(dir, { recursive: true, force: true }));
}
