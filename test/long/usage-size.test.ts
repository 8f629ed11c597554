/** The file behind the graphs of a host with 50 VMs stops growing after a month. */
import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { dayMs } from '../../contracts/forecast/history.ts';
import { measures, stepsOf, usageRangeNames, usageRanges } from '../../contracts/monitoring/usage.ts';
import { mib } from '../../contracts/units.ts';
import { SeriesDatabase } from '../../runners/host/usage/series-database.ts';

it('is as large after a year, with other VMs, as after the first month', () => {
  const dir = mkdtempSync(join(tmpdir(), 'novacron-usage-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const path = join(dir, 'graphs.sqlite');
  const database = new SeriesDatabase(path);
  const summaries = Object.fromEntries(measures.map((name) => [name, [12_345_678.125, 3] as const]));
  /** Fills every step of every range. */
  const sizeAt = (endMs: number): number => {
    const round = new Map(Array.from({ length: 50 }, (_, at) => [`database-${at}@${endMs}`, summaries]));
    const times = [...new Set(usageRangeNames.flatMap((range) => stepsOf(range, endMs)))].sort((a, b) => a - b);
    const before = process.cpuUsage();
    for (const atMs of times) database.add(round, atMs);
    const { user, system } = process.cpuUsage(before);
    for (const range of usageRangeNames) {
      expect(database.read({ kind: 'series', subject: `database-7@${endMs}`, range }, endMs)).toHaveLength(usageRanges[range].stepCount);
    }
    const size = statSync(path).size + statSync(`${path}-wal`).size;
    console.info(`${(size / mib).toFixed(1)} MiB; ${((user + system) / times.length / 1_000).toFixed(1)} ms of CPU a round`);
    return size;
  };
  const first = sizeAt(Date.UTC(2027, 1));
  expect(first).toBeLessThan(25 * mib);
  expect(sizeAt(Date.UTC(2027, 1) + 365 * dayMs)).toBeLessThan(1.05 * first);
});
