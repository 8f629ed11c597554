/** Experiments on real guests, the check of all hosts, and a rollout that guests' health stops. */
import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { vmName } from '../../../../contracts/identity.ts';
import { observerSocketOf } from '../../../../lab/bench/engines/direct.ts';
import type { OutsideClient } from '../../../../lab/client/outside-client.ts';
import { processesIn } from '../../../../lab/network/network.ts';
import { labPorts } from '../../../../lab/ports.ts';
import { IncidentStage, waitFor } from '../../../../lab/scenarios/incident/stage.ts';
import { QmpClient } from '../../../../runners/hypervisor/qmp/client.ts';
import { recordLabHistory } from '../../../replay/lab-history.ts';
import { describeInLab } from '../../../support/lab-needs.ts';

const [cache, web] = [{ name: 'cache', octet: 10 }, { name: 'web', octet: 11 }];
const health = { interval: '1s', timeout: '1s', failures: 2, runbook: ['reset'] };

function commandLineOf(pid: number): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8');
  } catch {
    return '';
  }
}

describeInLab('experiments', () => {
  let stage: IncidentStage;
  const fileOf = (fields: object = {}): string =>
    stage.site.file('experiment', { name: 'loss', targets: { label: 'tier=cache' }, fault: 'cut-network', ...fields });
  const run = (fields?: object) => stage.site.attempt<{ verdict: string; faultMs: number }>('experiment', 'run', fileOf(fields));
  const record = (name: string, type: string) => recordLabHistory(stage.composed.services, name, `WorkflowType = "${type}"`);
  const injections = (): number => stage.lab.started('host-h1').log().split('injected the fault').length;
  const untilInjected = async (before: number) => waitFor('the fault begins', async () => injections() > before);

  beforeAll(async () => {
    stage = await IncidentStage.raise(2);
    await stage.compose();
    await Promise.all([cache, web].map((guest) => stage.create(guest, stage.lab.host(1), { health, labels: { tier: guest.name } })));
    await Promise.all([cache, web].map((guest) => stage.untilHealth(guest, 'healthy')));
  });
  afterAll(() => stage?.lower());

  it('touch no VM that has not opted in', async () => {
    expect(await stage.site.run('experiment', 'plan', fileOf())).toMatchObject({ candidates: [{ vm: 'cache', obstacle: expect.stringContaining('experiments=allowed') }] });
    expect(await run()).toMatchObject({ exitCode: 3, verdict: 'refused' });
    await stage.site.run('vm', 'label', cache.name, 'experiments=allowed');
  });

  const isAnswering = (client: OutsideClient) => async () => await client.probe() !== null;
  const diskIops = async (): Promise<number> => {
    const qmp = await QmpClient.connect({ socketPath: observerSocketOf(stage.lab, stage.lab.host(1), vmName(cache.name)) });
    const disks = await qmp.execute('query-block').finally(() => qmp.close()) as { inserted?: { iops: number } }[];
    return Math.max(...disks.map(({ inserted }) => inserted?.iops ?? 0));
  };

  it.for(['cut-network', 'throttle-disk', 'pause'])('end %s on time although worker and runner are dead', async (fault) => {
    const isFree = fault === 'throttle-disk' ? async () => await diskIops() === 0 : isAnswering(await stage.connect(cache));
    const before = injections();
    const ended = run({ fault, duration: '15s' });
    await untilInjected(before);
    const beganAtMs = Date.parse(JSON.parse(stage.lab.started('host-h1').log().split('\n').findLast((line) => line.includes('injected the fault'))!).time);
    const killed = ['control', 'host-h1'].map((name) => stage.lab.started(name));
    await Promise.all(killed.map((one) => one.kill()));
    expect(await isFree()).toBe(false);
    await waitFor('the fault is over', isFree);
    const lastedMs = Date.now() - beganAtMs;
    console.info(`${fault} for 15 s was over after ${lastedMs} ms`);
    await Promise.all(killed.map(({ spec }) => stage.lab.start(spec)));
    expect(lastedMs).toSatisfy((ms: number) => ms > 14_000 && ms < 20_000);
    // Nobody has watched the steady state meanwhile.
    expect(await ended).toMatchObject({ verdict: 'failed', faultMs: expect.any(Number) });
    await Promise.all([cache, web].map((guest) => stage.untilHealth(guest, 'healthy')));
  });

  it('pass a cut, a throttle and a kill, and open no incident', async () => {
    expect(await run({ duration: '8s' })).toMatchObject({ exitCode: 0, verdict: 'passed', targets: ['cache'], faultMs: 8_000 });
    expect(await run({ fault: 'kill', duration: '2s' })).toMatchObject({ verdict: 'passed', recoveryMs: expect.any(Number) });
    await record('experiment-passed', 'runExperiment');
    expect(await run({ fault: 'throttle-disk', duration: '2s' })).toMatchObject({ verdict: 'passed' });
    expect(await diskIops()).toBe(0);
    // The dead runner has opened some before.
    expect((await stage.incidents()).filter(({ cause, steps }) => cause !== 'host-lost' || steps.length > 0)).toEqual([]);
  });

  const untilHealthy = () => Promise.all([cache, web].map((guest) => stage.untilHealth(guest, 'healthy')));

  it('end a pause although its timer is killed', async () => {
    const [isFree, before] = [isAnswering(await stage.connect(cache)), injections()];
    const ended = run({ fault: 'pause', duration: '10s' });
    await untilInjected(before);
    const worker = stage.lab.started('control');
    await worker.kill();
    const timers = (await processesIn(stage.lab.host(1).namespace)).filter((pid) => commandLineOf(pid).includes('fault-timer'));
    expect(timers).toHaveLength(1);
    process.kill(timers[0]!, 'SIGKILL');
    expect(await isFree()).toBe(false);
    await waitFor('the fault is over', isFree);
    await stage.lab.start(worker.spec);
    await ended;
    await untilHealthy();
  });

  it('end the fault when the ledger cannot be asked', async () => {
    const [isFree, before] = [isAnswering(await stage.connect(cache)), injections()];
    const ended = run({ duration: '30min' });
    await untilInjected(before);
    const [ledger, killedAtMs] = [stage.lab.started('ledger'), Date.now()];
    await ledger.kill();
    await waitFor('the fault is over', isFree);
    const lastedMs = Date.now() - killedAtMs;
    await stage.lab.start(ledger.spec);
    console.info(`the fault was over ${lastedMs} ms after the ledger's death`);
    expect(lastedMs).toBeLessThan(60_000);
    expect(await ended).toMatchObject({ verdict: 'failed', failure: { detail: expect.stringContaining('could not be watched') } });
    await untilHealthy();
  });

  it('neither add to the fault of another, nor end it, nor pass when a migration has', async () => {
    const before = injections();
    const first = run({ fault: 'throttle-disk', duration: '30min' });
    await untilInjected(before);
    for (const fault of ['throttle-disk', 'cut-network', 'kill']) {
      expect(await run({ name: 'second', fault })).toMatchObject({ exitCode: 3, verdict: 'refused', failure: { detail: 'cache has the fault of the experiment loss' } });
    }
    expect(await diskIops()).toBe(10);
    await stage.site.run('migrate', cache.name, '--to', 'h2', '--watch');
    expect(await first).toMatchObject({ verdict: 'failed', failure: { detail: expect.stringContaining('cache has left h1') } });
    await stage.site.run('migrate', cache.name, '--to', 'h1', '--watch');
    await untilHealthy();
  });

  it('ask Prometheus for the steady state', async () => {
    const { lab, lab: { plan } } = stage;
    const [address, worker] = ['127.0.0.1:9090', lab.started('control')];
    const config = stage.site.file('prometheus', { global: { scrape_interval: '1s' }, scrape_configs: [
      { job_name: 'h2', static_configs: [{ targets: [`${lab.host(2).managementAddress}:${labPorts.metrics}`] }] }] });
    const prometheus = await lab.start({ name: 'prometheus', namespace: plan.controlNamespace, ready: 'none',
      command: ['prometheus', `--config.file=${config}`, `--web.listen-address=${address}`, `--storage.tsdb.path=${lab.directories.data}/prometheus`] });
    const steadyState = { promql: '1 - max_over_time(up[15s])' };
    expect(await run({ steadyState })).toMatchObject({ verdict: 'refused', failure: { detail: expect.stringContaining('no prometheusUrl') } });
    const path = worker.spec.command.at(-1)!;
    writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), prometheusUrl: `http://${address}` }));
    await worker.kill();
    await lab.start(worker.spec);
    const before = injections();
    const ended = run({ duration: '30min', steadyState });
    await untilInjected(before);
    const mend = await stage.block(lab.host(2), 'input', `tcp dport ${labPorts.metrics} drop`);
    expect(await ended).toMatchObject({ verdict: 'failed', failure: { detail: expect.stringContaining('the query gives 1, above 0') } });
    await Promise.all([mend(), prometheus.kill(), untilHealthy()]);
  });

  it('run on a schedule, and stop by name', async () => {
    const before = injections();
    await stage.site.run('schedule', 'create', 'experiment', fileOf({ duration: '30min' }), '--every', '7d');
    await stage.site.run('schedule', 'trigger', 'experiment-loss');
    await untilInjected(before);
    await stage.untilHealth(cache, 'unknown');
    expect(await stage.site.run('experiment', 'stop', 'loss')).toMatchObject({ changed: true });
    await stage.untilHealth(cache, 'healthy');
  });

  it('check every host', async () => {
    expect(await stage.site.run('experiment', 'check-hosts')).toMatchObject({ rows: [{ host: 'h1', failure: null }, { host: 'h2', failure: null }] });
    await record('hosts-checked', 'checkHosts');
    await stage.site.run('schedule', 'create', 'check', '--every', '7d', '--name', 'hosts');
    await stage.site.run('schedule', 'trigger', 'hosts');
    await waitFor('its firing has passed', async () => JSON.stringify(await stage.site.run('schedule', 'show', 'hosts')).includes('"completed"'));
  });

  it('end the fault when the steady state breaks', async () => {
    const before = injections();
    const ended = run({ duration: '30min' });
    await untilInjected(before);
    await stage.hang(web, stage.lab.host(1));
    expect(await ended).toMatchObject({ exitCode: 4, verdict: 'failed', failure: { detail: expect.stringContaining('web is unhealthy') } });
    await stage.untilHealth(cache, 'healthy');
    await stage.site.run('incident', 'approve', (await stage.untilIncident(web, 'waiting')).id);
    await stage.untilIncident(web, 'resolved');
  });

  it('are not needed to roll back a change after which a guest fails; its incident waits meanwhile', async () => {
    const { site } = stage;
    const show = async () => JSON.stringify(await site.attempt('rollout', 'show', 'r1'));
    await site.run('incident', 'set', '--mode', 'act');
    await site.run('rollout', 'start', 'compression=off', '--request', 'r1', '--hosts', 'h1', '--round-trips', '0', '--soak', '30s');
    await waitFor('it soaks', async () => (await show()).includes('"phase":"soaking"'));
    await stage.hang(web, stage.lab.host(1));
    expect((await stage.untilIncident(web, 'waiting')).reason).toContain('a rollout is running');
    await waitFor('it is rolled back', async () => (await show()).includes('"outcome":"rolled-back"'));
    expect(await show()).toContain('health: fail, web: TCP port 6379');
    expect(await stage.untilIncident(web, 'resolved')).toMatchObject({ steps: [{ step: 'reset', approvedBy: null }] });
    await record('rollout-unhealthy-guest', 'rollOut');
  });

  it('drain a host only if all its VMs have opted in', async () => {
    const drain = { fault: 'drain-host', duration: '2min' };
    expect(await run(drain)).toMatchObject({ verdict: 'refused', failure: { detail: expect.stringContaining('would move web too') } });
    await stage.site.run('vm', 'label', web.name, 'experiments=allowed');
    expect(await run(drain)).toMatchObject({ verdict: 'passed', targets: expect.arrayContaining(['cache', 'web']) });
    expect(await Promise.all([cache, web].map((guest) => stage.health(guest)))).toMatchObject([{ host: 'h2' }, { host: 'h2' }]);
    await record('experiment-drained', 'runExperiment');
  });
});
