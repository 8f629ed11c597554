/** A host with a history gives a migration's ETA a range, and the reports show both. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { hostStateDirectory } from '../../lab/compose.ts';
import { noisy, storePath, storeUsage } from '../forecast/fixtures.ts';
import { itLong } from '../support/it-long.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';

describeInLab('forecasts and reports', () => {
  let stage: MoveStage;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, prepare: async (lab) => {
      const stateDir = hostStateDirectory(lab, lab.host(1));
      storePath(stateDir, lab.host(2).name, noisy(100, 40e6, 0.3));
      storePath(stateDir, 'repository/offsite', [...noisy(150, 40e6, 0.1), ...noisy(10, 1e6, 0)]);
      storeUsage(stateDir, [1, 2, 4, 5, 7, 8, 9, 12, 13].map((count) => count * 512 * mib));
    } });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  const rowsOf = async (report: string): Promise<unknown> =>
    JSON.parse(await askOperator(stage, 'report', report, '--json')).rows;

  it('name a path that has become slow', async () => {
    expect(await rowsOf('anomalies'))
      .toMatchObject([{ host: 'h1', path: 'repository/offsite', measure: 'rate', value: 1e6 }]);
  });

  itLong('record a migration\'s forecast beside its result', async () => {
    const guest = await stage.guest({ name: 'db', octet: 151, dataMib: 48 });
    const [source, target] = [stage.lab.host(1).name, stage.lab.host(2).name];
    const { figures } = await guest.moveAndExpect({ policy: { bandwidthBytesPerSecond: 20e6 } });

    const [forecasts, capacity, usage, models] = await Promise.all([rowsOf('forecasts'), rowsOf('capacity'),
      askOperator(stage, 'report', 'usage', '--csv'), askOperator(stage, 'model', 'list')]);
    expect(forecasts).toContainEqual(expect.objectContaining({
      decision: 'eta', vm: 'db', host: source, path: target, by: 'ewma', actualMs: figures.totalMs }));
    expect(capacity).toMatchObject([
      { site: 'local', resource: 'memory', hostCount: 2, fullEarliestAt: expect.any(String) }, { resource: 'disk' }]);
    expect(usage).toMatch(new RegExp(`^vm,host,hours,.*\\ndb,${source},[\\d.,]+,\\d{8}\\n`));
    expect(models).toMatch(new RegExp(`internet +yes +${source}, ${target}`));
  });
});
