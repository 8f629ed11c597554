/** Migrations, drains and rollouts in the page, with a real Alertmanager and traces. */
import { readFileSync, renameSync } from 'node:fs';
import { beforeAll, expect, it, vi } from 'vitest';
import { runCommand } from '../../../../lab/command.ts';
import { controlAddress } from '../../../../lab/network/plan.ts';
import { retryOnError } from '../../../../lib/poll.ts';
import { freePort } from '../../../../runners/free-port.ts';
import { RestoreStage } from '../../../support/restore-stage.ts';
import { describePage } from './harness.ts';

/** Stands in for a collector: appends each OTLP request to a file. */
const collector = `const [, file, host, port] = process.argv;
  require('http').createServer(async (request, response) => {
    fs.appendFileSync(file, await require('stream/consumers').text(request) + '\\n');
    response.end('{}');
  }).listen(port, host);`;

const port = String(await freePort());
const settings = { alerts: { actions: { DiskFailing: 'drain', Uneven: 'rebalance' }, dryRun: false } };
const raise = () => RestoreStage
  .raise(2, { environmentOf: () => ({ OTEL_EXPORTER_OTLP_ENDPOINT: `http://${controlAddress}:${port}` }) })
  // The API runs outside the lab's network.
  .finally(() => vi.stubEnv('OTEL_EXPORTER_OTLP_ENDPOINT', `http://127.0.0.1:${port}`));

describePage('moves in the page', { raise, settings }, (web) => {
  let lab: RestoreStage;
  const spans = () => readFileSync(lab.file('spans'), 'utf8').trim().split('\n')
    .flatMap((line) => JSON.parse(line).resourceSpans)
    .flatMap(({ resource, scopeSpans }) => scopeSpans[0].spans.map((span: object) =>
      ({ ...span, service: resource.attributes.find(({ key }: any) => key === 'service.name').value.stringValue })));

  beforeAll(async () => {
    ({ lab } = web);
    for (const [address, namespace] of [['127.0.0.1', null], [controlAddress, lab.stage.lab.plan.controlNamespace]] as const) {
      await lab.stage.lab.start({ name: `collector-${namespace}`, namespace, ready: 'none',
        command: [process.execPath, '-e', collector, lab.file('spans', ''), address, port] });
    }
    await lab.protectedGuest('db', 40);
  });

  it('estimates a migration without moving the VM', async () => {
    const { click, illustrate, sees } = web;
    await web.page.reload();
    await sees('1 VM ·');
    await illustrate('overview');
    await click('link', 'db');
    await sees('Replicating');
    await illustrate('vm');
    await click('button', 'Migrate…');
    await click('button', 'Dry run');
    await sees('h2 would accept it');
    await sees(/^about /);
    await web.look('dry-run');
    await click('button', 'Close');
    expect(await lab.client.vms.get('db')).toMatchObject({ host: 'h1', migration: null });
  });

  it('migrates a VM by keyboard, after a mistake', async () => {
    const { page, look, sees, stateIs } = web;
    await web.press('button', 'Migrate…');
    await page.getByRole('option', { name: 'h2' }).waitFor({ state: 'attached' });
    await page.keyboard.type('h2');
    await page.keyboard.press('Tab');
    await page.keyboard.type('<b>soon</b>\n');
    await page.getByRole('alert').getByText('<b>soon</b>').waitFor();
    await page.getByLabel('Downtime budget').fill('1s');
    await page.getByLabel('Bandwidth limit').fill('5MB/s');
    await page.keyboard.press('Enter');
    await sees('Throughput');
    await look('migrating');
    await stateIs('Completed');
    await sees('Last pass');
    await web.illustrate('migration');
    expect((await lab.client.vms.get('db')).host).toBe('h2');
  });

  it('types into the serial console', async () => {
    const { page, click, sees, stateIs } = web;
    await click('link', 'Show VM');
    await click('link', 'Console');
    await stateIs('Connected');
    await sees(/tick \d+/);
    await page.keyboard.type('@');
    // The guest's echo, which would scroll off the screen.
    await expect.poll(() => readFileSync(lab.paths('db', 2).serialLog, 'utf8'), { timeout: 30_000 }).toContain('@');
    await web.illustrate('console');
    await page.keyboard.press('Control+]');
    await page.keyboard.press('Enter');
    await click('link', 'History');
    await sees('db: h1 → h2');
    await lab.ok('migrate', 'db', '--to', 'h1', '--request', 'by-cli');
  });

  it("shows any host's failing check on the page of a VM", async () => {
    const setBridge = (state: string) =>
      runCommand(['ip', '-n', lab.stage.lab.host(2).namespace, 'link', 'set', 'br-vm', state]);
    const problem = web.page.getByRole('alert').getByText(/Host h2 fails its network check: bridge br-vm .* is down/);
    await web.open('vms/db');
    await setBridge('down');
    await problem.waitFor().then(() => web.look('failing-check')).finally(() => setBridge('up'));
    await problem.waitFor({ state: 'detached' });
  });

  it('shows a missed RPO on the page of the VM, and the warning of its migration', async () => {
    const { page, click, look, sees, stateIs } = web;
    await web.open('vms/db');
    await sees('Replicating');
    renameSync(lab.store, `${lab.store}-away`);
    try {
      await page.getByRole('alert').getByText(/db misses its RPO.*h1 (has no such directory|finds no repository)/).waitFor();
      await look('missed-rpo');
      await click('button', 'Migrate…');
      await page.getByLabel('loses its network or its protection').check();
      const [request] = await Promise.all([page.waitForRequest('**/migrate'), click('button', 'Migrate')]);
      expect(request.postDataJSON()).toEqual({ acceptLoss: true });
      await stateIs('Completed');
      await sees('h2 has no such directory');
      await look('migrated-with-loss');
    } finally {
      renameSync(`${lab.store}-away`, lab.store);
    }
    await lab.ok('migrate', 'db', '--to', 'h1', '--watch');
    await lab.ok('backup', 'db');
  });

  it('keeps the console through a drain that Alertmanager starts', async () => {
    const { page, sees, stateIs } = web;
    await web.open('console/db');
    await stateIs('Connected');
    const address = `127.0.0.1:${await freePort()}`;
    const config = lab.file('alertmanager.yaml', JSON.stringify({
      route: { receiver: 'novacron', group_wait: '1s' },
      receivers: [{ name: 'novacron', webhook_configs: [{ url: `${web.api.url}/v1/alerts`,
        http_config: { authorization: { credentials_file: lab.file('token', await web.newToken('operator')) } } }] }],
    }));
    await lab.stage.lab.start({
      name: 'alertmanager', namespace: null, ready: 'none',
      command: ['prometheus-alertmanager', `--config.file=${config}`, `--web.listen-address=${address}`,
        '--cluster.listen-address=', `--storage.path=${lab.file('alertmanager')}`],
    });
    await retryOnError(() => runCommand(['amtool', `--alertmanager.url=http://${address}`,
      'alert', 'add', 'DiskFailing', 'host=h1']), { timeoutMs: 30_000, intervalMs: 500 });
    await sees('On h2.');
    await stateIs('Connected');
    await page.keyboard.type('%');
    await expect.poll(() => readFileSync(lab.paths('db', 2).serialLog, 'utf8'), { timeout: 30_000 }).toContain('%');
    expect((await lab.client.hosts.get('h1')).cordoned).toBe(true);
  });

  it('uncordons one host and drains the other', async () => {
    const { click, look, sees, stateIs } = web;
    await web.open('hosts/h1');
    await sees('Completed');
    await click('button', 'Uncordon');
    await stateIs('Ready');
    await web.open('hosts/h2');
    await click('button', 'Drain…');
    await click('button', 'Drain');
    await sees('Moved');
    await look('drained');
    expect((await lab.client.vms.get('db')).host).toBe('h1');
    await click('button', 'Uncordon');
    await stateIs('Ready');
  });

  it('traces that drain from its request to the activities of its migration', async () => {
    const traced = (): string[] => {
      const request = spans().find(({ name }) => name === 'POST /v1/hosts/h2/drain');
      return spans().filter(({ traceId, parentSpanId }) => traceId === request?.traceId && parentSpanId === request.spanId)
        .map(({ service, name }) => `${service} ${name}`);
    };
    await expect.poll(traced, { timeout: 20_000 }).toEqual(expect.arrayContaining([
      'novacron-control reserve', 'novacron-host-h1 prepareTarget', 'novacron-host-h2 copyMemoryAndSwitchOver']));
  });

  it('traces a migration from the CLI under the id of its run, and no mere read', async () => {
    const { runId } = await lab.stage.client.workflow.getHandle('migrate/db/by-cli').describe();
    expect(spans().filter(({ traceId }) => traceId === runId.replaceAll('-', '')).map(({ name }) => name))
      .toEqual(expect.arrayContaining(['reserve', 'prepareTarget', 'copyMemoryAndSwitchOver']));
    expect(spans().map(({ name }) => name)).not.toContain('heardHosts');
  });

  it('rebalances for an alert that names no host', async () => {
    const { send } = web;
    const alerts = [{ status: 'firing', labels: { alertname: 'Uneven' }, fingerprint: 'f', startsAt: '' }];
    expect((await send('POST /v1/alerts', { alerts })).body.results).toMatchObject([{ result: 'started' }]);
    await expect.poll(async () => (await send('GET /v1/events?action=rebalanceVms')).body.items, { timeout: 30_000 })
      .toMatchObject([{ outcome: 'succeeded', actor: expect.stringContaining('token:lab') }]);
  });

  it('starts a rollout, and approves it from the overview', async () => {
    const { click, look, sees, stateIs } = web;
    await click('link', 'Rollouts');
    await click('button', 'Start rollout…');
    await web.page.getByText('More options').click();
    await web.fill({ 'Change': 'quic=off', 'Soak time': '0s', 'Ask for approval before later waves': true, 'Test migrations': '0' });
    await look('start-rollout');
    await web.submit('Start rollout');
    await stateIs('Needs approval');
    await web.open('overview');
    await sees('Needs approval');
    await look('attention');
    await web.page.getByRole('link', { name: 'quic=off' }).click();
    await stateIs('Needs approval');
    await web.illustrate('rollout');
    await click('button', 'Approve wave 2');
    await sees(/Approved by token:lab/);
  });
});
