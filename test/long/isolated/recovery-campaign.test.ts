/** The recovery campaign can fail: an untrue `--fence` leaves a real second copy and loses its writes. */
import { expect, it, onTestFinished } from 'vitest';
import { RecoveryCampaign } from '../../../lab/faults/recoveries/campaign.ts';
import { describeInLab } from '../../support/lab-needs.ts';

describeInLab('the recovery campaign', () => {
  it('reports the old copy of a host that was only cut off', async () => {
    const campaign = new RecoveryCampaign(console.info);
    onTestFinished(() => campaign.lower(), 120_000);
    const result = await campaign.run({
      loss: 'cut-off', fencing: 'manual', victim: 'host', fault: 'cut-ledger', phase: 'files',
      keepsDisks: false, delayMs: 0, forMs: 3_000,
    });
    expect(result, JSON.stringify(result)).toMatchObject({
      outcome: 'recovered', took: true, lostWrites: 0,
      missingWrites: expect.toSatisfy((count: number) => count > 0),
      violations: expect.arrayContaining(['2 copies ran at once', '2 copies were effective at once']),
    });
  }, 900_000);
});
