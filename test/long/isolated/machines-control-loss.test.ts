/** `demo --scenario control-loss`: three control machines lose power in turn, and then their state. */
import { expect, it } from 'vitest';
import { run } from '../../../lab/scenarios/control-loss/main.ts';
import { describeInLab } from '../../support/lab-needs.ts';

describeInLab('the control-loss scenario', () => {
  it('loses no write, guest, owner or record', async () => {
    const result = await run({ tell: console.info });
    console.info(JSON.stringify(result));
    expect(result).toMatchObject({
      runningCopiesMax: 1, lostWrites: 0, guestRestarts: 0, wrongOwners: 0, lostRecords: 0, interruptedMigration: 'completed' });
    expect(result.ackedWrites).toBeGreaterThan(0);
    expect(result.losses.map(({ machine }) => machine).toSorted()).toEqual(['h1', 'h2', 'h3']);
  }, 2_400_000);
});
