/** `backup.json`, which is optional, and the directories that a machine's other files name. */
import { existsSync } from 'node:fs';
import { z } from 'zod';
import { pathField, repositoryName } from '../../../contracts/input/fields.ts';
import { BackupStore } from '../../../lib/cluster-backup/store.ts';
import { readConfigFile } from '../../../lib/input-file.ts';
import { configPath } from '../machine.ts';
import type { Layout } from '../machine.ts';

export const backupConfig = z.strictObject({
  /** Version of the file format. */
  version: z.literal(1).default(1),
  /** How many other hosts get a copy of each backup. */
  hostCopies: z.int().min(0).max(16).default(2),
  /** Existing directories that get a copy, such as one on an NFS mount. */
  copyDirectories: z.array(pathField).max(8).default([]),
  /** Repositories that get a copy. Their own retention applies. */
  copyRepositories: z.array(repositoryName).max(8).default([]),
  /** Retention on this machine, on the other hosts and in `copyDirectories`. */
  keep: z.strictObject({
    /** The newest backups. */
    last: z.int().min(1).max(1_000).default(6),
    /** The last backup of each of so many days. */
    daily: z.int().min(0).max(1_000).default(7),
    /** The last backup of each of so many weeks. */
    weekly: z.int().min(0).max(1_000).default(4),
  }).prefault({}),
});
export type BackupSettings = z.infer<typeof backupConfig>;

export function readBackupSettings(layout: Layout): BackupSettings {
  const path = configPath(layout, 'backup');
  return existsSync(path) ? readConfigFile({ path, schema: backupConfig }) : backupConfig.parse({});
}

/** The path under a top-level key of a configuration file, which the operator may have changed. */
export function configuredPath(layout: Layout, file: string, key: string): string | null {
  const path = configPath(layout, file);
  if (!existsSync(path)) return null;
  return readConfigFile({ path, schema: z.object({ [key]: pathField.nullish() }) })[key] ?? null;
}

/** Where this machine keeps backups: its own, or the copies that it was sent. */
export const localStore = (layout: Layout): BackupStore =>
  BackupStore.ofHost(configuredPath(layout, 'host', 'stateDir') ?? layout.state('host'));
