/** The demo's round trip of the stock Debian guest, which must be prepared before it can leave. */
import { expect, it } from 'vitest';
import { readDemoOptions } from '../../../lab/demo/options.ts';
import { run } from '../../../lab/scenarios/cloud/main.ts';

it('takes the stock guest through all three clouds and home', async () => {
  const result = await run({ options: readDemoOptions(['--scenario', 'cloud']), tell: console.info });
  expect(result).toMatchObject(
    { outcome: 'completed', guest: 'debian', lostWrites: 0, runningCopiesMax: 1, leftovers: 0 });
  expect(result.hops.map(({ provider }) => provider)).toEqual(['aws', 'azure', 'gcp', 'host']);
}, 3_600_000);
