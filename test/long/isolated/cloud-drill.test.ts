/** The demo's scheduled drill in all three test clouds. */
import { expect, it } from 'vitest';
import { readDemoOptions } from '../../../lab/demo/options.ts';
import { run } from '../../../lab/scenarios/cloud-drill/main.ts';

it('passes in every cloud from standby disks, and leaves nothing', async () => {
  const options = readDemoOptions(['--scenario', 'cloud-drill', '--json']);
  expect(await run({ options, tell: console.info })).toEqual({
    outcome: 'completed', leftovers: 0,
    drills: ['aws', 'azure', 'gcp'].map((provider) => ({
      provider, passed: true, achievedRpoMs: expect.any(Number), achievedRtoMs: expect.any(Number) })),
  });
});
