/** Which backups a place no longer needs. */
import { parseBackupName } from '../../../contracts/status/cluster-backup.ts';
import type { BackupSettings } from './settings.ts';

const dayMs = 86_400_000;
const beforeUpgradeCount = 2;

/**
 * The names to delete once `current` is stored. Only its own series is thinned, and by counts
 * instead of ages, so that neither a pause nor a wrong clock empties a place.
 */
export function expiredBackups(
  names: readonly string[], current: string, keep: BackupSettings['keep'],
): string[] {
  const series = parseBackupName(current)?.series;
  const own = names.toSorted().toReversed().flatMap((name) => {
    const parsed = parseBackupName(name);
    return parsed !== null && parsed.series === series ? [{ name, ...parsed }] : [];
  });
  const newestOfEach = (periodMs: number) =>
    [...Map.groupBy(own, ({ takenAtMs }) => Math.floor(takenAtMs / periodMs)).values()]
      .flatMap((period) => period.slice(0, 1));
  const kept = new Set([current, ...[
    ...own.slice(0, keep.last), ...newestOfEach(dayMs).slice(0, keep.daily),
    ...newestOfEach(7 * dayMs).slice(0, keep.weekly),
    ...own.filter(({ isBeforeUpgrade }) => isBeforeUpgrade).slice(0, beforeUpgradeCount),
  ].map(({ name }) => name)]);
  return own.map(({ name }) => name).filter((name) => !kept.has(name));
}
