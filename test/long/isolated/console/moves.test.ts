/** The web page in Chromium, a real Alertmanager and traces, against a real lab. */
import { readFileSync, renameSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import { startApi, type LabApi } from '../../../../lab/api.ts';
import { runCommand } from '../../../../lab/command.ts';
import { controlAddress } from '../../../../lab/network/plan.ts';
import { retryOnError } from '../../../../lib/poll.ts';
import { freePort } from '../../../../runners/free-port.ts';
import { sender } from '../../../api/requests.ts';
import { openBrowser, type Browser } from '../../../support/browser.ts';
import { describeWith, missingForLab, missingPrograms } from '../../../support/lab-needs.ts';
import { stageMsMax } from '../../../support/move-stage.ts';
import { RestoreStage } from '../../../support/restore-stage.ts';

/** Stands in for a collector: appends each OTLP request to a file. */
const collector = `const [, file, host, port] = process.argv;
  require('http').createServer(async (request, response) => {
    fs.appendFileSync(file, await require('stream/consumers').text(request) + '\\n');
    response.end('{}');
  }).listen(port, host);`;

describeWith('the web page', [...missingForLab(), ...missingPrograms('chromium')], () => {
  let lab: RestoreStage;
  let browser: Browser;
  let api: LabApi;
  const open = (fragment: string) => browser.page.goto(`${api.url}/#/${fragment}`);
  const newToken = async (role: string): Promise<string> =>
    (await sender(api.url, api.token)('POST /v1/tokens', { name: role, role })).body.secret;
  const spans = () => readFileSync(lab.file('spans'), 'utf8').trim().split('\n')
    .flatMap((line) => JSON.parse(line).resourceSpans)
    .flatMap(({ resource, scopeSpans }) => scopeSpans[0].spans.map((span: object) =>
      ({ ...span, service: resource.attributes.find(({ key }: any) => key === 'service.name').value.stringValue })));

  beforeAll(async () => {
    const port = String(await freePort());
    const environmentOf = () => ({ OTEL_EXPORTER_OTLP_ENDPOINT: `http://${controlAddress}:${port}` });
    [lab, browser] = await Promise.all([RestoreStage.raise(2, { environmentOf }), openBrowser()]);
    // The API runs outside the lab's network.
    vi.stubEnv('OTEL_EXPORTER_OTLP_ENDPOINT', `http://127.0.0.1:${port}`);
    for (const [address, namespace] of [['127.0.0.1', null], [controlAddress, lab.stage.lab.plan.controlNamespace]] as const) {
      await lab.stage.lab.start({ name: `collector-${namespace}`, namespace, ready: 'none',
        command: [process.execPath, '-e', collector, lab.file('spans', ''), address, port] });
    }
    const settings = { alerts: { actions: { DiskFailing: 'drain', Uneven: 'rebalance' }, dryRun: false } };
    [api] = await Promise.all([
      startApi(lab.stage.lab, lab.stage.services, { settings }), lab.protectedGuest('db', 40)]);
    await browser.page.goto(api.webUrl);
    await browser.sees('Hosts ready');
  }, stageMsMax);
  afterEach(({ task }) => browser.check(task));
  afterAll(async () => {
    await browser?.close();
    await lab?.lower();
  });

  it('migrates a VM by keyboard, after a mistake', async () => {
    const { page, look, sees, stateIs } = browser;
    await sees('1 VM ·');
    await look('overview');
    await page.getByRole('link', { name: 'db', exact: true }).press('Enter');
    await page.getByRole('button', { name: 'Migrate…' }).press('Enter');
    await page.getByRole('option', { name: 'h2' }).waitFor({ state: 'attached' });
    await page.keyboard.type('h2');
    await page.keyboard.press('Tab');
    await page.keyboard.type('<b>soon</b>\n');
    await page.getByRole('alert').getByText('<b>soon</b>').waitFor();
    await look('migrate');
    await page.getByLabel('Downtime budget').fill('1s');
    await page.getByLabel('Bandwidth limit').fill('5MB/s');
    await page.keyboard.press('Enter');
    await sees('Throughput');
    await look('migrating');
    await stateIs('Completed');
    await sees('Last pass');
    await look('migrated');
    expect((await lab.client.vms.get('db')).host).toBe('h2');
  });

  it('types into the serial console', async () => {
    const { page, click, look, sees, stateIs } = browser;
    await click('link', 'Show VM');
    await click('link', 'Console');
    await stateIs('Connected');
    await sees(/tick \d+/);
    await page.keyboard.type('@');
    // The guest's echo, which would scroll off the screen.
    await expect.poll(() => readFileSync(lab.paths('db', 2).serialLog, 'utf8'), { timeout: 30_000 }).toContain('@');
    await look('console');
    await page.keyboard.press('Control+]');
    await page.keyboard.press('Enter');
    await sees('db: h1 → h2');
    await lab.ok('migrate', 'db', '--to', 'h1', '--request', 'by-cli');
  });

  it("shows any host's failing check on the page of a VM", async () => {
    const setBridge = (state: string) =>
      runCommand(['ip', '-n', lab.stage.lab.host(2).namespace, 'link', 'set', 'br-vm', state]);
    const problem = browser.page.getByRole('alert').getByText(/Host h2 fails its network check: bridge br-vm .* is down/);
    await open('vms/db');
    await setBridge('down');
    await problem.waitFor().then(() => browser.look('failing-check')).finally(() => setBridge('up'));
    await problem.waitFor({ state: 'detached' });
  });

  it('shows a missed RPO on the page of the VM, and the warning of its migration', async () => {
    const { page, click, look, sees, stateIs } = browser;
    await open('vms/db');
    await sees('Replicating');
    renameSync(lab.store, `${lab.store}-away`);
    try {
      await page.getByRole('alert').getByText(/db misses its RPO.*h1 (has no such directory|finds no repository)/).waitFor();
      await look('missed-rpo');
      await click('button', 'Migrate…');
      await page.getByLabel('loses its network or its protection').check();
      await look('accept-loss');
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

  it('runs a drill and downloads its signed report', async () => {
    const { page, click, look, sees, stateIs } = browser;
    await click('link', 'Protection');
    await sees(/ ago$/);
    await look('protection');
    await click('link', 'Drills');
    await sees('No drill yet');
    await click('button', 'Run drill…');
    const plan = page.getByLabel('Recovery plan');
    await expect.poll(() => plan.inputValue(), { timeout: 30_000 }).toContain('"db"');
    await plan.fill((await plan.inputValue()).replace('[]', '[{tcp: 6379}]'));
    await look('run-drill');
    await click('button', 'Run drill');
    await stateIs('Passed');
    await sees('✓ TCP port 6379');
    await look('drill');
    const [download] = await Promise.all([page.waitForEvent('download'), click('link', 'Download report')]);
    expect((await lab.client.drills.verify(await download.path())).signer).toBe('control/control');
  });

  it('keeps the console through a drain that Alertmanager starts', async () => {
    const { page, sees, stateIs } = browser;
    await open('console/db');
    await stateIs('Connected');
    const address = `127.0.0.1:${await freePort()}`;
    const config = lab.file('alertmanager.yaml', JSON.stringify({
      route: { receiver: 'novacron', group_wait: '1s' },
      receivers: [{ name: 'novacron', webhook_configs: [{ url: `${api.url}/v1/alerts`,
        http_config: { authorization: { credentials_file: lab.file('token', await newToken('operator')) } } }] }],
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
    const { click, look, sees, stateIs } = browser;
    await open('hosts/h1');
    await sees('Completed');
    await click('button', 'Uncordon');
    await stateIs('Ready');
    await open('hosts/h2');
    await click('button', 'Drain…');
    await click('button', 'Drain');
    await sees('Moved');
    await look('host');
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
    const send = sender(api.url, api.token);
    const alerts = [{ status: 'firing', labels: { alertname: 'Uneven' }, fingerprint: 'f', startsAt: '' }];
    expect((await send('POST /v1/alerts', { alerts })).body.results).toMatchObject([{ result: 'started' }]);
    await expect.poll(async () => (await send('GET /v1/events?action=rebalanceVms')).body.items, { timeout: 30_000 })
      .toMatchObject([{ outcome: 'succeeded', actor: expect.stringContaining('token:lab') }]);
  });

  it('approves a rollout that the overview points to', async () => {
    const { click, look, sees, stateIs } = browser;
    await lab.client.rollouts.start('quic=off', { request: 'no-quic', approval: true, soak: 0, roundTrips: 0 });
    await open('overview');
    await sees('Needs approval');
    await look('attention');
    await click('link', 'Rollout no-quic (quic=off)');
    await stateIs('Needs approval');
    await look('rollout');
    await click('button', 'Approve wave 2');
    await sees(/Approved by token:lab/);
  });

  it('fits a narrow screen, and shows markup in a URL as text', async () => {
    const { page, look, sees } = browser;
    await page.setViewportSize({ width: 360, height: 700 });
    await page.emulateMedia({ colorScheme: 'dark' });
    for (const [fragment, text] of Object.entries({
      'overview': 'Hosts ready', 'vms': '1 vCPU', 'vms/db': 'Network cards', 'protection': 'offsite', 'migrations/db': 'Last pass',
      'vms/%3Cimg%20src%3Dx%3E': 'input/invalid', 'vms/%': 'could not be shown', 'nowhere': 'no such page',
    })) {
      await open(fragment);
      await sees(text);
      await look(`narrow-${fragment.replaceAll(/\W/g, '')}`);
      expect(await page.locator('main img').count()).toBe(0);
    }
  });

  it('refuses a wrong token, offers a viewer no action, and says when its data is old', async () => {
    const { page, click, look, sees } = browser;
    await open('vms/db');
    await click('button', 'Sign out');
    await page.getByLabel('API token').fill('wrong');
    await click('button', 'Sign in');
    await sees('api/unauthenticated');
    await look('sign-in');
    await page.getByLabel('API token').fill(await newToken('viewer'));
    await click('button', 'Sign in');
    await sees('db: h2 → h1');
    expect(await page.getByRole('button').allTextContents()).toEqual(['Sign out']);
    await lab.stage.lab.started('api').kill();
    await sees('out of date');
    await look('stale');
  });
});
