/** The shipped rules and dashboards in a real Prometheus that scrapes a lab. */
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { dashboards } from '../../../infra/monitoring/dashboards.ts';
import { runCommand } from '../../../lab/command.ts';
import { limitRate } from '../../../lab/network/network.ts';
import { labPorts } from '../../../lab/ports.ts';
import { commandIn } from '../../../lab/processes.ts';
import { installationRoot } from '../../../lib/installation.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { stageMsMax, until } from '../../support/move-stage.ts';
import { RestoreStage } from '../../support/restore-stage.ts';

const folder = join(installationRoot, 'infra/monitoring');
const prometheus = '127.0.0.1:9090';

it('passes promtool\'s checks and the rules\' cases', async () => {
  expect(await runCommand(['promtool', 'check', 'config', join(folder, 'prometheus.yaml')])).toContain('SUCCESS');
  expect(await runCommand(['promtool', 'test', 'rules', join(folder, 'alerts.test.yaml')], { timeoutMs: 400_000 })).toContain('SUCCESS');
});

describeInLab('a real Prometheus', () => {
  let lab: RestoreStage;

  async function query(promQl: string): Promise<{ metric: Record<string, string>; value: number }[]> {
    const reply = await runCommand(commandIn(lab.stage.lab.plan.controlNamespace, [
      'curl', '-sS', '--retry', '20', '--retry-connrefused', '--retry-delay', '1',
      '--data-urlencode', `query=${promQl}`, `http://${prometheus}/api/v1/query`]));
    const { data } = JSON.parse(reply) as { data?: { result: { metric: Record<string, string>; value: [number, string] }[] } };
    if (data === undefined) throw new Error(`${promQl}: ${reply}`);
    return data.result.map(({ metric, value }) => ({ metric, value: Number(value[1]) }));
  }
  // With one VM and minutes of history, a single scrape during its start burns the error budget.
  const alerts = 'ALERTS{alertstate="firing", alertname!="NovaCronAvailabilityBurnsFast"}';
  const firing = async (): Promise<string[]> => (await query(alerts))
    .map(({ metric }) => `${metric['alertname']} ${metric['host'] ?? metric['vm']}`).toSorted();

  beforeAll(async () => {
    lab = await RestoreStage.raise(2, { ledgerCount: 3 });
    const { controlAddress, controlNamespace, hosts } = lab.stage.lab.plan;
    const targets = [
      ...[-2, -1, 0, 1].map((offset) => `${controlAddress}:${labPorts.metrics + offset}`),
      ...hosts.map(({ managementAddress }) => `${managementAddress}:${labPorts.metrics}`)];
    const config = lab.file('prometheus.yaml', JSON.stringify({
      global: { scrape_interval: '5s', evaluation_interval: '5s' },
      rule_files: ['alerts.yaml', 'slo.yaml'].map((file) => join(folder, file)),
      scrape_configs: [{ job_name: 'novacron', static_configs: [{ targets }] }],
    }));
    await lab.stage.lab.start({
      name: 'prometheus', namespace: controlNamespace, ready: 'none',
      command: ['prometheus', `--config.file=${config}`, `--web.listen-address=${prometheus}`,
        `--storage.tsdb.path=${lab.file('prometheus')}`],
    });
    await lab.protectedGuest('db', 40);
    await until('every target is scraped', async () =>
      ((await query('up == 1')).length === targets.length || null), 60_000);
  }, stageMsMax);
  afterAll(() => lab?.lower());

  it('has data for every query of every dashboard', async () => {
    // Forecasts are scored once a path has been full for about 20 s.
    await limitRate(lab.stage.lab.host(1), 1.2e6);
    await lab.client.migrate('db', { to: 'h2', downtimeBudget: '5s' });
    await lab.client.migrate('db', { to: 'h1' });
    const drill = await lab.client.drills.start({ name: 'shop', repository: 'offsite', vms: [{ name: 'db' }] });
    expect((await lab.client.drills.wait(drill)).state).toBe('passed');
    const queries = Object.values(dashboards).flat().flatMap(([, , byLegend]) => Object.values(byLegend))
      .map((one) => one.replaceAll('$__rate_interval', '1m').replaceAll('$vm', '.+'));
    await expect.poll(async () => {
      const empty = [];
      for (const one of queries) if (!(await query(one)).some(({ value }) => Number.isFinite(value))) empty.push(one);
      return empty;
    }, { timeout: 45_000, interval: 5_000 }).toEqual([]);

    expect(await query('sum(novacron_workflows_total{workflow="migrateVm"})')).toMatchObject([{ value: 2 }]);
    for (const name of ['cpu_seconds_total', 'memory_resident_bytes', 'disk_bytes_total', 'network_bytes_total']) {
      expect(await query(`max(max_over_time(novacron_vm_${name}{vm="db"}[5m])) > 0`), name).toHaveLength(1);
    }
    expect((await query('ALERTS{alertstate="firing", alertname=~".*(Silent|Failed|Down)"}'))).toEqual([]);
  });

  it('fires for a killed host and a missed RPO within two minutes', async () => {
    await lab.stage.lab.started('host-h2').kill();
    // A file in the repository's place makes every write fail.
    renameSync(lab.store, `${lab.store}.away`);
    lab.file('store', '');
    const began = Date.now();
    await expect.poll(firing, { timeout: 120_000, interval: 2_000 })
      .toEqual(['NovaCronHostSilent h2', 'NovaCronRpoMissed db']);
    console.info(`both alerts fired after ${Math.round((Date.now() - began) / 1_000)} s`);
  });
});
