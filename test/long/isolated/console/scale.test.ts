/** The page with 5,000 VMs: a real ledger, Temporal and API server, and simulated runners. */
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { ApiCaller } from '../../../../client/api/api-caller.ts';
import { ScaleCluster } from '../../../../lab/bench/scale/cluster.ts';
import { logged, startNode } from '../../../../lab/child-process.ts';
import { scriptPath } from '../../../../lib/installation.ts';
import { freePort } from '../../../../runners/free-port.ts';
import { openBrowser, type Browser } from '../../../support/browser.ts';
import { describeWith, missingPrograms } from '../../../support/lab-needs.ts';

/** Returns a link that signs in. */
async function startApi(stack: AsyncDisposableStack, operatorConfigPath: string): Promise<string> {
  const [stateDir, port] = [join(dirname(operatorConfigPath), 'api'), await freePort()];
  const [config, url] = [`${stateDir}.json`, `http://127.0.0.1:${port}`];
  writeFileSync(config, JSON.stringify({ version: 1, operatorConfigPath, stateDir, listen: { address: '127.0.0.1', port } }));
  const server = startNode([scriptPath('runners/api/main.ts'), '--config', config]);
  const exited = once(server, 'exit');
  stack.defer(async () => { server.kill(); await exited; });
  await logged(server, 'ready');
  const { secret } = await new ApiCaller({ ...JSON.parse(readFileSync(operatorConfigPath, 'utf8')), api: { url } })
    .call<{ secret: string }>('POST /v1/tokens', { name: 'admin', role: 'admin' });
  return `${url}/#token=${secret}`;
}

describeWith('the page with 5,000 VMs', missingPrograms('chromium'), () => {
  const stack = new AsyncDisposableStack();
  let web: Browser;
  let cluster: ScaleCluster;
  let link: string;

  beforeAll(async () => {
    web = stack.adopt(await openBrowser({ checksAccessibility: true }), (one) => one.close());
    cluster = await ScaleCluster.start(stack, 12);
    await cluster.growTo(5_000);
    link = await startApi(stack, cluster.plane.operatorConfigPath);
  });
  afterEach(({ task }) => web.check(task));
  afterAll(() => stack.disposeAsync());

  it('sums them up', async () => {
    await web.page.goto(link);
    await web.sees('417 VMs ·');
  });

  it('lists a hundred at a time, in the order of their numbers', async () => {
    await web.click('link', 'VMs');
    await web.click('button', 'Show more (4,900 left)');
    expect(await web.page.locator('td:first-child').allTextContents())
      .toEqual(Array.from({ length: 200 }, (_, at) => `vm-${at}`));
  });

  it('filters by host, which h10 and h11 do not match', async () => {
    await web.fill({ Filter: 'host=h1' });
    await web.sees(/^417 VMs$/);
  });

  it('labels 125 of them by keyboard', async () => {
    await web.page.keyboard.press('Control+a');
    await web.page.keyboard.insertText('team=team-3');
    await web.tabTo(web.page.getByLabel('Select all'));
    await web.page.keyboard.press('Space');
    await web.press('button', 'Label…');
    await web.sees('and 113 more');
    await web.page.keyboard.type('due=may\n');
    await web.page.getByText('125 of 125 done').waitFor({ timeout: 180_000 });
    await web.page.keyboard.press('Escape');
    const labelled = (await cluster.plane.operator.listVms()).filter(({ spec }) => spec.labels?.['due']);
    expect(labelled.map(({ spec }) => spec.labels?.['team'])).toEqual(Array(125).fill('team-3'));
  });

  it('finds one by its address', async () => {
    await web.fill({ Search: '10.0.19.135' });
    await web.page.keyboard.press('Enter');
    await web.click('link', 'vm-4999');
    await web.sees('Network cards');
  });
});
