/** No VM runs at two sites, whatever is late, cut off or restarted. */
import { expect, test } from 'vitest';
import { reprotectionSteps } from '../../activities/reprotection-activities.ts';
import { SiteSteps } from '../../activities/site-steps.ts';
import { rollBack } from '../../runners/group/ledger-log/backup.ts';
import { decide } from '../../runners/ownership/decide.ts';
import { LedgerState } from '../../runners/ownership/state.ts';
import { Lapses } from '../../runners/group/sites/site-lapses.ts';
import { SiteTable, lapseText } from '../../runners/group/sites/site-ownership.ts';
import { SiteLease } from '../../runners/ledger/site-lease.ts';
import { SiteWorld } from './site-world.ts';

const runMs = 600_000;
/** The longest cut, the end of a lease, and some turns for whoever takes over. */
const calmMs = 240_000;
const runs = Number(process.env['NOVACRON_RUNS'] ?? 10);
const seed = Number(process.env['NOVACRON_SEED'] ?? Date.now() % 1_000_000);

test(`sites take over VMs, and none runs twice (NOVACRON_SEED=${seed})`, async () => {
  const code = { decide, rollBack, LedgerState, Lapses, SiteTable, lapseText, SiteLease, SiteSteps, reprotectionSteps };
  let [failoverCount, offerCount, restoreCount, enrolCount, leaveCount] = [0, 0, 0, 0, 0];
  for (let round = 0; round < runs; round += 1) {
    const world = new SiteWorld(code, seed + round);
    await world.run(runMs);
    world.isCalm = true;
    await world.run(calmMs);
    expect(world.violation).toBeNull();
    expect(world.running().map(({ vm }) => vm).toSorted(), `seed ${seed + round}`).toEqual(['w', 'x', 'y', 'z']);
    failoverCount += world.failoverCount;
    offerCount += world.offerCount;
    restoreCount += world.restoreCount;
    enrolCount += world.enrolCount;
    leaveCount += world.leaveCount;
  }
  expect(failoverCount).toBeGreaterThan(2 * runs);
  expect(offerCount).toBeGreaterThan(runs);
  expect(restoreCount).toBeGreaterThan(runs);
  expect(enrolCount).toBeGreaterThan(runs);
  expect(leaveCount).toBeGreaterThan(runs);
}, 120_000 + runs * 1_000);
