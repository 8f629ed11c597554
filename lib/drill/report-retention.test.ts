import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { removeOldReports } from './report-files.ts';

it('removes old reports of one plan, but not its newest ten or any other file', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'novacron-reports-'));
  onTestFinished(() => rmSync(dir, { recursive: true }));
  const filesOf = (plan: string, firstDay: number): string[] => Array.from({ length: 25 - firstDay }, (_, at) =>
    ['html', 'json'].map((type) => `${plan}-202701${firstDay + at}T000000.000Z.${type}`)).flat();
  const others = [...filesOf('shop-eu', 10), 'shop-notes.json'];
  for (const name of [...filesOf('shop', 10), ...others]) writeFileSync(join(dir, name), '');
  for (const [before, firstDay] of [['2027-01-12', 12], ['2030-01-01', 15]] as const) {
    await removeOldReports(dir, 'shop', Date.parse(before));
    expect(readdirSync(dir).sort()).toEqual([...filesOf('shop', firstDay), ...others].sort());
  }
});
