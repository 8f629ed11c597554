/** The page while others change the cluster or the connection fails. The API and ledger are real; workflows are made up. */
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { vmName } from '../../../../contracts/identity.ts';
import { localApi, type LocalApi } from '../../../api/local-api.ts';
import { sender, type Send } from '../../../api/requests.ts';
import { statusOf } from '../../../cli/fake-world.ts';
import { openBrowser, type Browser } from '../../../support/browser.ts';
import { describeWith, missingPrograms } from '../../../support/lab-needs.ts';

describeWith('the page amid changes', missingPrograms('chromium'), () => {
  let web: Browser;
  let api: LocalApi;
  let send: Send;
  const open = (fragment: string) => web.page.goto(`${api.url}/#/${fragment}`);
  const answer = (path: string, json: object) => web.page.route(`**/v1/${path}`, (route) => route.fulfill({ json }));
  const failOnce = (path: string) => web.page.route(`**/v1/${path}`, (route) => route.abort(), { times: 1 });
  const labels = async () => (await send('GET /v1/vms/db')).body.labels;
  beforeAll(async () => {
    web = await openBrowser();
    api = await localApi();
    await api.addVm('db', { labels: { tier: 'db', team: 'a', old: 'yes' } });
    const token = await api.token({ role: 'admin' });
    send = sender(api.url, token);
    await web.page.goto(`${api.url}/#token=${token}`);
    await web.sees('Sign out');
  });
  afterEach(({ task }) => web.check(task));
  afterAll(() => Promise.all([web.close(), api.close()]));

  it('keeps the labels that were set while its form was open', async () => {
    await open('vms/db');
    await web.click('button', 'Set labels…');
    await web.fill({ Labels: 'tier=web team=a' });
    await send('PATCH /v1/vms/db/labels', { set: { backup: 'nightly', team: 'b' } });
    await web.sees('backup=nightly');
    await web.submit('Set labels');
    expect(await labels()).toEqual({ tier: 'web', team: 'b', backup: 'nightly' });
  });

  it('retries a request that failed, and follows its operation through a lost poll', async () => {
    await answer('vms/db/start', { id: 'one', state: 'running' });
    await answer('operations/one', { id: 'one', state: 'succeeded' });
    for (const path of ['vms/db/start', 'operations/one']) await failOnce(path);
    await open('vms');
    await web.fill({ 'Select db': true });
    await web.click('button', 'Start…');
    await web.click('button', 'Start');
    await web.click('button', 'Retry the failed');
    await web.sees('1 of 1 done');
    await web.click('button', 'Close');
  });

  it('passes neither a selection nor a waiting action to a new VM of the same name', async () => {
    await web.click('button', 'Label…');
    await api.ledger.as({ role: 'control', name: 'control' }).propose([{ kind: 'delete', vm: vmName('db'), epoch: 1 }]);
    await api.addVm('db');
    await web.fill({ Labels: 'due=may' });
    await web.click('button', 'Label');
    await web.sees('Another VM has this name now');
    await web.click('button', 'Close');
    await web.sees(/^1 VM$/);
    expect(await labels()).toBeUndefined();
  });

  it('finds a VM by an address that only its guest reports', async () => {
    await answer('addresses', { items: [{ vm: 'db', addresses: ['192.0.2.77/24'] }], nextCursor: null });
    await open('search/192.0.2.77');
    expect(await web.row('192.0.2.77/24').textContent()).toMatch(/^db/);
  });

  it('shows no figures of the transfer while a migration verifies', async () => {
    await answer('migrations/db', { percent: 96, status: { ...statusOf(), phase: 'verify', progress: null, outcome: null } });
    await open('migrations/db');
    await web.sees('96 %');
    expect(await web.page.locator('dt').allTextContents()).not.toContain('Sent');
  });
});
