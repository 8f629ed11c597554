/** Clears what a crash leaves of the first start or of a copy. Patroni would wait for ever. */
import { existsSync } from 'node:fs';
import { readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { flushDirectory } from '../../../lib/atomic-file.ts';
import { dataDir, membersOf, patroniScope } from './config.ts';
import { askEtcd } from './member-apis.ts';
import type { DatabaseService } from './service.ts';

/** It is empty from the start of `initdb` until the database is complete. */
const initializeKey = { key: btoa(`/service/${patroniScope}/initialize`) };

async function setAside({ config, log }: DatabaseService): Promise<void> {
  const [dir, aside] = [dataDir(config), `${dataDir(config)}.unfinished`];
  if (!existsSync(dir) || (await readdir(dir)).length === 0) return;
  await rm(aside, { recursive: true, force: true });
  await rename(dir, aside);
  await flushDirectory(config.stateDir);
  log.warn({ aside }, 'the data directory was unfinished; it is made again');
}

export async function clearUnfinished(service: DatabaseService): Promise<void> {
  const { config } = service;
  if (membersOf(config).length > 1) {
    // pg_basebackup writes pg_control last, and only then flushes. The first start takes the label.
    const has = (name: string): boolean => existsSync(join(dataDir(config), name));
    if (!has('global/pg_control') || has('backup_label')) await setAside(service);
    return;
  }
  const { kvs: [entry] = [] } =
    await askEtcd<{ kvs?: { value?: string }[] }>(config, 'kv/range', initializeKey);
  if (entry === undefined || entry.value) return;
  await setAside(service);
  await askEtcd(config, 'kv/deleterange', initializeKey);
}
