/** An operator's work in the web page, in Chromium against a real lab. */
import { readFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { startApi } from '../../lab/api.ts';
import { openBrowser, type Browser } from '../support/browser.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { stageMsMax } from '../support/move-stage.ts';
import { RestoreStage } from '../support/restore-stage.ts';

describeWith('the web page', [...missingForLab(), ...missingPrograms('chromium')], () => {
  let lab: RestoreStage;
  let browser: Browser;

  beforeAll(async () => {
    [lab, browser] = await Promise.all([RestoreStage.raise(2), openBrowser()]);
    const [{ webUrl }] = await Promise.all(
      [startApi(lab.stage.lab, lab.stage.services), lab.protectedGuest('db', 40)]);
    await browser.page.goto(webUrl);
  }, stageMsMax);
  afterEach(({ task }) => browser.check(task));
  afterAll(async () => {
    await browser?.close();
    await lab?.lower();
  });

  it('migrates a VM by keyboard, after a mistake', async () => {
    const { page, look, sees, stateIs } = browser;
    await sees('1 VM ·');
    expect(page.url()).not.toContain('token');
    await look('overview');
    await page.getByRole('link', { name: 'db', exact: true }).press('Enter');
    await page.getByRole('button', { name: 'Migrate…' }).press('Enter');
    await page.getByRole('option', { name: 'h2' }).waitFor({ state: 'attached' });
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
    await look('vm');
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
});
