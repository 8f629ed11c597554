/** After `init`: the page and Temporal's UI from another computer, and the CLI on a joined host. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { installationRoot } from '../../../lib/installation.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { openOutsideBrowser, readRun, signIn } from '../../../lab/machines/temporal-ui.ts';
import { describeWith, missingForLab, missingPrograms } from '../../support/lab-needs.ts';

const stepMsMax = 1_200_000;
const soon = { timeout: 120_000, interval: 1_000 };

describeWith('sign-in', [...missingForLab(), ...missingPrograms('chromium')], () => {
  let tier: FastTier;
  let h1: Machine;
  let h2: Machine;
  let init: Record<'webUrl' | 'temporalUiUrl' | 'apiUrl' | 'uiUrl' | 'caPath' | 'caFingerprint' | 'tokenCommand', string>;
  let token: string;
  let completed: string;
  let failed: string;

  const look = async (page: Page, name: string): Promise<void> => {
    const folder = process.env['NOVACRON_SCREENSHOTS'];
    if (folder !== undefined) await page.screenshot({ path: join(folder, `${name}.png`) });
  };
  /** The certificate that the page presents to the second machine. */
  const served = (what: string): Promise<string> => h2.run(`curl -sk -o /dev/null -w '%{certs}' https://${h1.address}:7443 | grep -i -m1 '^${what}'`);

  beforeAll(async () => {
    execFileSync(process.execPath, [join(installationRoot, 'web/build.mjs')]);
    tier = await FastTier.raise({ machineCount: 2 });
    [h1, h2] = [tier.machine(1), tier.machine(2)];
    init = await h1.novacron('init');
    await tier.join(h2);
    token = (await h1.run(init.tokenCommand)).trim();
  }, stepMsMax);
  afterAll(() => tier?.lower(), stepMsMax);

  it('init names addresses that work, and keeps those on loopback', async () => {
    expect(init).toMatchObject({
      webUrl: `https://${h1.address}:7443`, temporalUiUrl: `https://${h1.address}:7444`,
      apiUrl: 'http://127.0.0.1:7480', uiUrl: 'http://127.0.0.1:8233',
    });
    await h1.run(`curl -fsS ${init.apiUrl}/healthz ${init.uiUrl}/api/v1/namespaces`);
    await h2.run(`curl -fsS --cacert /etc/novacron/tls/ca.pem --resolve h1:7443:${h1.address} https://h1:7443/healthz`);
    expect(await h2.run(`curl -s --cacert /etc/novacron/tls/ca.pem ${init.temporalUiUrl}/api/v1/namespaces`))
      .toContain('api/unauthenticated');
  }, stepMsMax);

  it('a joined host runs the CLI after a login', async () => {
    expect((await h2.attempt('novacron status')).stderr).toContain('novacron login');
    expect(await h2.attempt('novacron login', 'nct_wrong')).toMatchObject({ code: 7, stderr: expect.stringContaining('Wrong token') });
    expect((await h2.attempt('novacron login', await h1.run('novacron token create ops --role operator'))).code).toBe(7);
    await h2.run('novacron login', await h1.run('novacron token create on-h2 --role admin'));
    await h2.run(`novacron vm create shopdb --image ${await tier.placeSmallGuest()} --memory 192M`);
    expect(await h2.run('novacron vm list')).toMatch(/shopdb +running +h2/);
    // No switchover fits this budget, however fast the machine is.
    const tooSlow = await h2.novacron('migrate shopdb --to h1 --watch --bandwidth 5MB --deadline 8s --downtime-budget 1ms --post-copy never');
    const moved = await h2.novacron('migrate shopdb --to h1 --watch');
    expect([tooSlow['outcome'], moved['outcome']]).toEqual(['failed', 'completed']);
    [failed, completed] = [String(tooSlow['workflowUrl']), String(moved['workflowUrl'])];
    expect(completed).toContain(`${init.temporalUiUrl}/namespaces/`);
    expect(await h2.run('novacron status')).toMatch(/shopdb +running +h1/);
    expect(await h1.run('novacron audit list')).toMatch(/cli +certificate:login-\w+-on-h2 +migrate/);
  }, stepMsMax);

  it('a browser follows the link, signs in, and reads runs in the clear', async () => {
    const { browser, page } = await openOutsideBrowser(tier.lab, await h1.run(`cat ${init.caPath}`));
    try {
      await page.goto(completed);
      await signIn(page, 'nonsense');
      await page.getByText('Wrong token').waitFor();
      await look(page, 'wrong-token');
      await signIn(page, token);
      expect(await readRun(page)).toEqual({ input: expect.stringContaining('shopdb'), result: expect.stringContaining('completed') });
      await look(page, 'completed');
      await page.getByText('User Metadata', { exact: true }).click();
      await page.frameLocator('iframe').first().getByText('shopdb').first().waitFor();
      await look(page, 'metadata');
      await page.goto(failed);
      const { result } = await readRun(page);
      await look(page, 'failed');
      expect(result).toMatch(/migration\/(deadline|not-converging)/);
      expect(result).toMatch(/"encodedAttributes"[^]*deadline/);
      await page.getByRole('row', { name: /Activity Task Failed.*\(migration\/(deadline|not-converging)\)/ }).first().waitFor();
      await page.getByText('Timeline', { exact: true }).click();
      await page.getByText('copyMemoryAndSwitchOver').first().waitFor();
      expect((await readRun(page)).input).toContain('shopdb');
      await look(page, 'timeline');
      await page.goto(`${init.webUrl}/#/migrations`);
      await page.getByText('shopdb').first().waitFor();
      await page.getByRole('button', { name: 'Sign out' }).click();
      await page.getByLabel('API token').waitFor();
      await page.goto(completed);
      await signIn(page, await h1.run('novacron token create onlooker'));
      await page.getByText('only the role viewer').waitFor();
    } finally {
      await browser.close();
    }
    const stored = await h1.run(`curl -fsS '${completed.replace(init.temporalUiUrl, `${init.uiUrl}/api/v1`).replace(/(workflows\/[^/]+).*/, '$1/history')}'`);
    expect(JSON.parse(stored).history.events[0].workflowExecutionStartedEventAttributes.input.payloads[0].metadata.encoding)
      .not.toBe(btoa('json/plain'));
  }, stepMsMax);

  it('revoking the token ends the login, also for a copy of its files', async () => {
    await h2.run(`cp -r .config/novacron/login copy && sed -i -e /revokedPath/d -e 's|/root/.config/novacron/login|/root/copy|' copy/config.json
      novacron vm list --config copy/config.json`);
    await h1.run('novacron token revoke on-h2');
    await expect.poll(async () => (await h2.attempt('novacron vm list')).stderr, soon).toContain('The login has ended');
    for (const command of ['vm list', 'migration list']) {
      expect((await h2.attempt(`novacron ${command} --config copy/config.json`)).code).toBeGreaterThanOrEqual(6);
    }
    expect(await h2.run('novacron logout')).toBe('Logged out.\n');
    expect((await h1.attempt('novacron status')).code).toBe(0);
  }, stepMsMax);

  it('init opens a cluster that has the files of 0.2.0, and keeps their edits', async () => {
    const change = (name: string, edit: (config: any) => void, comment = ''): void => {
      const path = h1.path(`/etc/novacron/${name}.json`);
      const config = JSON.parse(readFileSync(path, 'utf8'));
      edit(config);
      writeFileSync(path, `${comment}${JSON.stringify(config, null, 2)}`);
    };
    change('api', (api) => Object.assign(api, { web: undefined, temporalUi: undefined, requestsPerSecond: 77 }), '// ours\n');
    change('renewal', (renewal) => renewal.certificates.pop());
    for (const name of ['operator', 'api-operator']) change(name, ({ temporal }) => { temporal.uiUrl = init.uiUrl; });
    await h1.run('rm /etc/novacron/api/web-h1*; systemctl restart novacron-api novacron-renewal');
    const printed = await h1.run('novacron init --web-name VMs.example.net');
    expect(printed).toContain('https://vms.example.net:7444');
    await h1.run(/novacron token create .*/.exec(printed)?.[0] ?? 'false');
    expect(await h1.run('cat /etc/novacron/api.json')).toMatch(/^\/\/ ours[^]*"requestsPerSecond": 77/);
    expect(await h1.run('cat /etc/novacron/{operator,renewal}.json')).toMatch(/"https:\/\/vms.example.net:7444"[^]*web-h1.pem/);
    await h2.run(`curl -fsS --cacert /etc/novacron/tls/ca.pem --resolve vms.example.net:7443:${h1.address} https://vms.example.net:7443/healthz`);
  }, stepMsMax);

  it('serves the user\'s own certificate, and follows its files', async () => {
    const issue = (name: string): void => void execFileSync('openssl', ['req', '-x509', '-newkey', 'rsa:2048', '-nodes',
      '-subj', `/CN=${name}`, '-addext', `subjectAltName=DNS:own.example.net,IP:${h1.address}`,
      '-keyout', h1.path('/etc/own/key.pem'), '-out', h1.path('/etc/own/cert.pem')], { stdio: 'ignore' });
    await h1.run('mkdir -m 700 /etc/own');
    issue('first');
    const own = 'novacron init --web-cert /etc/own/cert.pem --web-key';
    expect((await h1.attempt(`${own} /etc/novacron/api/web-h1-key.pem`)).stderr).toContain('is not the key of');
    expect((await h1.attempt(`${own} /etc/own/key.pem --web-name other.example.net`)).stderr).toContain('is for DNS:own.example.net');
    expect(await h1.run(`${own} /etc/own/key.pem`)).toContain('https://own.example.net:7443');
    expect(await served('Subject:')).toContain('first');
    issue('second');
    await expect.poll(() => served('Subject:'), soon).toContain('second');
    expect((await h2.attempt('novacron login', token)).stderr).toContain('--ca');
    await h1.run('cp /etc/own/cert.pem /media');
    await h2.run('novacron login --ca /media/cert.pem && novacron token list && novacron logout', token);
    expect([...await h1.failedUnits(), ...await h2.failedUnits()]).toEqual([]);
  }, stepMsMax);
});
