import { expect, it } from 'vitest';
import { version } from '../../../lib/installation.ts';
import { runSteps, stepsLeft } from './progress.ts';
import type { UpgradeRecord } from './record.ts';
import { refusal, type Step } from './step.ts';

const names = ['backup', 'ledger', 'control', 'runner'];
const stepsWith = (behind?: string, run = async (_name: string): Promise<void> => {}): Step[] =>
  names.map((name) => ({ name, summary: name, isBehind: name === behind, run: () => run(name) }));
const recordOf = (finished: readonly string[] | null, release = version): UpgradeRecord =>
  ({ version: 1, release, finished: finished && [...finished] });
const left = (record: UpgradeRecord | null, behind?: string): string[] =>
  stepsLeft(stepsWith(behind), record).map(({ name }) => name);

it('takes all steps after another release, and none after this one', () => {
  expect(left(null)).toEqual(names);
  expect(left(recordOf(null, '0.2.9'))).toEqual(names);
  expect(left(recordOf(['backup'], '0.2.9'))).toEqual(names);
  expect(left(recordOf(null))).toEqual([]);
});

it('believes an old process more than the record', () => {
  expect(left(recordOf(null), 'runner')).toEqual(names);
  expect(left(recordOf(['backup', 'ledger', 'control']), 'ledger')).toEqual(names.slice(1));
});

it('refuses to go back', () => {
  expect(() => left(recordOf(null, '10.0.0'))).toThrow('has been upgraded to 10.0.0');
});

it.each(names)('continues at %s after a failure there', async (failing) => {
  let record: UpgradeRecord | null = null;
  const ran: string[] = [];
  const attempt = (run: (name: string) => Promise<void>) => {
    const steps = stepsWith(undefined, run);
    return runSteps(steps, stepsLeft(steps, record),
      { report: () => {}, save: async (finished) => void (record = recordOf(finished)) });
  };
  await expect(attempt(async (name) => {
    if (name === failing) throw refusal('no');
    ran.push(name);
  })).rejects.toMatchObject(
    { code: failing === 'backup' ? 'upgrade/refused' : 'upgrade/failed', detail: `step ${failing}: no` });
  await attempt(async (name) => void ran.push(name));
  expect(ran).toEqual(names);
  expect(left(record)).toEqual([]);
});
