/**
 * A short part of the fault campaign between sites (`npm run faults -- sites`): four sites over
 * emulated distances, the one with the VM cut off, and somebody killed while another takes it over.
 */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { nameOfSiteCell } from '../../lab/faults/sites/cells.ts';
import type { SiteCell } from '../../lab/faults/sites/cells.ts';
import { SitesGround } from '../../lab/faults/sites/ground.ts';
import { SiteRun } from '../../lab/faults/sites/run.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { stageMsMax } from '../support/move-stage.ts';

const cells: readonly (readonly [SiteCell, string])[] = [
  [{ phase: 'target/commit/after', victim: 'target-voice', fault: 'sigkill' }, 'completed'],
  [{ phase: 'target/commit/after', victim: 'target-runner', fault: 'sigkill' }, 'completed'],
  [{ phase: 'control/prepare/after', victim: 'source-runner', fault: 'sigstop-40s' }, 'booted-anew'],
  [{ phase: 'lease-end', victim: 'other-voice', fault: 'sigkill' }, 'stayed'],
  [{ phase: 'failover-starting', victim: 'target-ledger', fault: 'sigkill' }, 'booted-anew'],
];

describeInLab('four sites', () => {
  let ground: SitesGround;
  beforeAll(async () => {
    ground = await SitesGround.raise(
      { rttMs: 20, lossShare: 0, seed: 1 }, () => undefined, () => undefined);
  }, 2 * stageMsMax);
  afterAll(() => ground.lower(), stageMsMax);

  it.each(cells)('%j: %s', async (cell, outcome) => {
    const record = await new SiteRun(ground, cell, () => undefined).go();
    console.info(`${nameOfSiteCell(cell)}: ${JSON.stringify(record)}`);
    // Also after a boot that was not expected, or the following cases would fail with this one.
    if (record.outcome === 'booted-anew') await ground.greetAnew();
    expect(record).toMatchObject({
      outcome, violations: [], guestVerified: true, effectiveMax: 1, vcpuRunningMax: 1 });
  }, 400_000);
});
