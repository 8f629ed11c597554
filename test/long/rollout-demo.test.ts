import { expect, it } from 'vitest';
import { readDemoOptions } from '../../lab/demo/options.ts';
import { run } from '../../lab/scenarios/rollout/main.ts';
import { describeInLab } from '../support/lab-needs.ts';

describeInLab('the rollout demo', () => {
  it('stops the bad change at one host although the control worker is killed', async () => {
    const options = readDemoOptions(['--scenario', 'rollout', '--memory', '192MiB']);
    expect(await run({ options, tell: () => undefined })).toMatchObject({
      outcome: 'completed', goodRolloutHosts: 3, badRolloutHostsReached: 1, controlWorkerKills: 1,
      lostWrites: 0, vmRestarts: 0,
    });
  });
});
