import { expect, it } from 'vitest';
import { backupFileName, parseBackupName } from '../../../contracts/status/cluster-backup.ts';
import { expiredBackups } from './retention.ts';
import { backupConfig } from './settings.ts';

const { keep } = backupConfig.parse({});
const startMs = Date.UTC(2027, 0, 1);
const nameAt = (hour: number, series = 'aaaaaaaa', isBeforeUpgrade = false): string =>
  backupFileName({ series, takenAtMs: startMs + hour * 3_600_000, isBeforeUpgrade });

function afterAdding(held: readonly string[], added: readonly string[]): readonly string[] {
  return added.reduce((names, name) => {
    const expired = expiredBackups([...names, name], name, keep);
    return [...names, name].filter((one) => !expired.includes(one));
  }, held);
}
const hourly = (from: number, count: number, series?: string): string[] => Array.from({ length: count }, (_, at) => nameAt(from + at, series));

it('keeps the last hours, days and weeks, and the backup before an upgrade', () => {
  const upgrade = nameAt(0, 'aaaaaaaa', true);
  const held = afterAdding([upgrade], hourly(1, 60 * 24));
  expect(held).toEqual(expect.arrayContaining([upgrade, ...hourly(60 * 24 - 5, 6), nameAt(55 * 24 - 1)]));
  expect(held.length).toBeLessThanOrEqual(18);
  expect(parseBackupName(held[1] ?? '')?.takenAtMs).toBeLessThan(startMs + 46 * 86_400_000);
});

it('never lets another series push out a backup, and leaves other files alone', () => {
  const good = [...afterAdding([], hourly(0, 100)), 'notes.txt'];
  expect(afterAdding(good, hourly(100, 60 * 24, 'bbbbbbbb'))).toEqual(expect.arrayContaining(good));
});

it('keeps the backup that was just taken when the clock has gone back', () => {
  expect(afterAdding(hourly(10_000, 1_000), [nameAt(0)])).toContain(nameAt(0));
});
