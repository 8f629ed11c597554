/** Compares a cluster's files with what the manual promises. The numbers are the manual's, not the code's. */
import { X509Certificate } from 'node:crypto';
import { globSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { dayMs } from '../../../../contracts/forecast/history.ts';
import { parseBackupName } from '../../../../contracts/status/cluster-backup.ts';
import { mib } from '../../../../contracts/units.ts';
import { BackupStore } from '../../../../lib/cluster-backup/store.ts';
import { vm, type AgingCluster } from './aging-cluster.ts';

/** The names begin with the host's, such as `h1/etc/host.json`. */
export function filesOf({ cluster }: AgingCluster, pattern: string) {
  const cwd = cluster.lab.directories.data;
  return globSync(pattern, { cwd }).flatMap((name) => {
    const found = statSync(join(cwd, name), { throwIfNoEntry: false });
    return found?.isFile() ? [{ name, path: join(cwd, name), bytes: found.size }] : [];
  });
}

/** Found by their content, so that one which the renewal service does not know is among them. */
export const certificatesOf = (aging: AgingCluster) => filesOf(aging, 'h?/{etc/**,*}/*.{pem,crt}')
  .map(({ name, path }) => ({ name, text: readFileSync(path, 'utf8') }))
  .filter(({ text }) => text.includes('BEGIN CERTIFICATE'))
  .map(({ name, text }) => ({ name, endMs: Date.parse(new X509Certificate(text).validTo) }));

async function backupProblems({ cluster, nowMs }: AgingCluster, host: number): Promise<string[]> {
  const backups = await BackupStore.ofHost(join(cluster.dir(host), 'host')).list();
  const newestMs = parseBackupName(backups[0]?.name ?? '')?.takenAtMs ?? 0;
  return [
    ...nowMs - newestMs > dayMs ? [`h${host} has no cluster backup of today`] : [],
    ...backups.length > 6 + 7 + 4 ? [`h${host} has too many cluster backups`] : [],
  ];
}

/** What the services' own timers have left undone. */
export async function upkeepProblems(aging: AgingCluster): Promise<string[]> {
  const oversized = (pattern: string, bytesMax: number): string[] => filesOf(aging, pattern)
    .filter(({ bytes }) => bytes > bytesMax).map(({ name }) => `${name} is not rotated`);
  return [
    ...certificatesOf(aging).filter(({ endMs }) => endMs - aging.nowMs < 29 * dayMs)
      .map(({ name }) => `${name} is not renewed`),
    ...oversized('h?/log/*.log', 32 * mib), ...oversized('h?/host/vms/**/*.log', 4 * mib),
    ...await backupProblems(aging, 1), ...await backupProblems(aging, 2),
  ];
}

/** In days, newest first. */
export async function pointAges(aging: AgingCluster): Promise<number[]> {
  const { items } = await aging.call(`GET /v1/vms/${vm}/points?limit=200`);
  return (items as { capturedAtMs: number }[])
    .map(({ capturedAtMs }) => Math.round((aging.nowMs - capturedAtMs) / dayMs));
}

/** The number of files in each folder of the hosts, and in the repository without the guest's blocks. */
export function fileCounts(aging: AgingCluster): Map<string, number> {
  const all = filesOf(aging, 'h?/**/{*,.*,.*/**/*}');
  const folders = Map.groupBy(all, ({ name }) => dirname(name).split('/').slice(0, 4).join('/'));
  return new Map([...folders].map(([folder, files]) => [folder, files.length]))
    .set('repository', aging.store.keys(/^(?!.*\/data\/)/).length);
}
