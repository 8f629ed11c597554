/** Forecasts in the lab: a migration over a replayed trace, and the RPO warning. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { formatRange, sampleMs } from '../../contracts/forecast/forecast.ts';
import type { TimeRange } from '../../contracts/forecast/forecast.ts';
import { hostName } from '../../contracts/identity.ts';
import { mib } from '../../contracts/units.ts';
import { hostStateDirectory } from '../../lab/compose.ts';
import { startWan } from '../../lab/network/wan.ts';
import { mean } from '../../lib/forecast/forecaster.ts';
import { parseTrace } from '../../lib/forecast/trace.ts';
import { shippedModelPath } from '../../lib/onnx/model.ts';
import { noisy, storePath } from '../forecast/fixtures.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { completed, lightLoad, MoveStage, stageMsMax, type StageGuest } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';
import { ProtectStage } from '../support/protect-stage.ts';

const meanBytesPerSecond = 4e6;

/** Three minutes of a Puffer trace, scaled, in mahimahi's format: a line for each packet. */
function packetTimes(): string {
  const rates = parseTrace(readFileSync(shippedModelPath('../traces/unseen/puffer-1.txt'), 'utf8')).slice(0, 90);
  return rates.flatMap((rate, at) => {
    const count = Math.ceil(rate / mean(rates) * meanBytesPerSecond * sampleMs / 1e3 / 1_504);
    return Array.from({ length: count }, (_, packet) => Math.floor((at + packet / count) * sampleMs) + 1);
  }).join('\n');
}

describeInLab('forecasts', () => {
  let stage: MoveStage;
  let site: ProtectStage;
  let guest: StageGuest;
  const show = async (...args: string[]): Promise<string> => {
    const out = await askOperator(stage, ...args);
    console.info(`$ novacron ${args.join(' ')}\n${out}`);
    return out;
  };

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, prepare: async (lab) => {
      const trace = join(lab.directories.data, 'trace');
      writeFileSync(trace, packetTimes());
      await startWan(lab, { rateBytesPerSecond: meanBytesPerSecond, trace, rttMs: 10, lossShare: 0, seed: 1 });
      storePath(hostStateDirectory(lab, lab.host(2)), 'repository/offsite', noisy(900, 2e5, 0.3));
    } });
    site = await ProtectStage.on(stage);
    guest = await stage.guest({
      name: 'db', octet: 152, memoryMib: 224, dataMib: 96, commandLine: 'novacron.disk=8M',
      disk: { format: 'qcow2', sizeBytes: 1024 * mib, sourceImage: stage.image.dataQcow2 },
    });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  it('give a migration over a replayed trace an ETA range that holds', async () => {
    const before = await guest.begin({ ...lightLoad, dirtyBytesPerSecond: 100_000 });
    const { migration, outcome } = await stage.move({
      vm: guest.vm, target: stage.lab.host(2).name, policy: { downtimeBudgetMs: 500 } });
    const ranges: (TimeRange & { atMs: number })[] = [];
    for (let isCopying = true; isCopying; await sleep(500)) {
      const { progress, outcome: ended, pointOfNoReturnPassed } = (await stage.view(migration)).status;
      if (progress?.etaRange) ranges.push({ ...progress.etaRange, atMs: Date.now() });
      isCopying = ended === null && !pointOfNoReturnPassed;
    }
    const endMs = Date.now();
    const { totalMs, predicted } = (await completed(outcome)).figures;
    const held = ranges.filter(({ atMs, lowMs, highMs }) => atMs + lowMs <= endMs && endMs <= atMs + highMs);
    console.info(`${totalMs} ms, first forecast ${formatRange(predicted!.totalRange!)}; ${held.length} of ${ranges.length} ranges held`);
    await show('report', 'forecasts');
    expect(await show('report', 'paths')).toMatch(/60 s .*MiB\/s/);
    expect(ranges.length).toBeGreaterThan(10);
    expect(held.length / ranges.length).toBeGreaterThan(0.72);
    await guest.expectAt(stage.lab.host(2), before, 1);
  });

  it('warn of an RPO that the repository\'s past rate would miss', async () => {
    await guest.begin({ ...lightLoad, diskBytesPerSecond: 2_000_000 });
    await site.run('protect', 'db', '--to', 'offsite', '--rpo', '4s');
    await site.untilStatus(guest.vm, ({ atRisk }) => atRisk !== undefined, 30_000);
    expect(await show('report', 'forecasts')).toMatch(/repository\/offsite +rpo/);
    await show('status');
    await guest.outside.witness({ op: 'stop' });
  });

  it('give a dry run a range, and judge its deadline', async () => {
    await guest.moveAndExpect({ policy: { downtimeBudgetMs: 1_000 } });
    const out = await show('migrate', 'db', '--to', stage.lab.host(2).name, '--plan', '--deadline', '1s',
      '--post-copy', 'never', '--downtime-budget', '2s');
    expect(out).toMatch(/deadline +(missed|at risk)/);
  });

  it('price what a VM has used', async () => {
    await stage.ledger.propose([
      { kind: 'configure-host', host: hostName(stage.lab.host(1).name), set: { 'label.price': '0.5' } }]);
    expect(await show('report', 'cost')).toMatch(/\$79\.84/);
    await show('report', 'capacity');
  });
});
