/** The edge scenario: an edge host behind NAT loses link and power, serves, and catches up. */
import { expect, it } from 'vitest';
import { run } from '../../lab/scenarios/edge/main.ts';
import { describeInLab } from '../support/lab-needs.ts';

describeInLab('an edge host', () => {
  it('boots its VM offline, and applies pending commands without a restart', async () => {
    expect(await run({ tell: () => undefined })).toMatchObject({
      outcome: 'completed', servedOfflineAfterPowerCut: true, lostWrites: 0, pendingApplied: 2,
      restartsOnReconnect: 0, runningCopiesMax: 1,
    });
  }, 400_000);
});
