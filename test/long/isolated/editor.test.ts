/** The .vsix in a real editor, against a lab's API server over https. Each case builds on those before it. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { openBrowser } from '../../support/browser.ts';
import { openEditor } from '../../support/code-server.ts';
import { startHttpsApi, type HttpsApi } from '../../support/https-api.ts';
import { attempt } from '../../support/integration-tools.ts';
import { describeWith, missingForLab, missingPrograms } from '../../support/lab-needs.ts';
import { RestoreStage } from '../../support/restore-stage.ts';

describeWith('the VS Code extension', [...missingForLab(), ...missingPrograms('chromium')], () => {
  let lab: RestoreStage;
  let send: HttpsApi['send'];
  let byHand: HttpsApi['perform'];
  let browser: Awaited<ReturnType<typeof openBrowser>> | undefined;
  let page: Page;
  let editor: Awaited<ReturnType<typeof openEditor>>;
  let url: string;
  let token: string;

  const look = async (name: string): Promise<void> => {
    const folder = process.env['NOVACRON_SCREENSHOTS'];
    if (folder !== undefined) await page.screenshot({ path: join(folder, `editor-${name}.png`) });
  };
  const web = async () => (await send('GET /v1/vms/web')).body;
  const problem = (text: string) => editor.part('.markers-panel .monaco-list-row', text).waitFor();
  const row = (text: string | RegExp) => editor.part('.sidebar .monaco-list-row', text);
  const inPlan = (text: string) => editor.part('.monaco-editor[data-uri^="novacron:"]', text).waitFor();
  const confirm = (name: string) => editor.part('.quick-input-title', 'Apply to').waitFor().then(() => editor.pick(name));
  async function complete(typed: string, label: string): Promise<void> {
    await page.keyboard.type(typed);
    await page.keyboard.press('Escape');
    await page.keyboard.press('Control+Space');
    const suggestion = editor.part('.suggest-widget .monaco-list-row', new RegExp(`^${label}`));
    await suggestion.waitFor();
    await look('completion');
    await suggestion.click();
  }
  async function connect(authority: 'own' | 'public', secret: string): Promise<void> {
    await editor.run('NovaCron: Connect to a Cluster');
    await editor.answer('The address', url);
    await editor.pick(`${authority} authority`);
    if (authority === 'own') await editor.pick(/^ca\.pem/);
    await editor.answer('A token for', secret);
  }

  beforeAll(async () => {
    browser = await openBrowser();
    page = browser.page;
    page.setDefaultTimeout(180_000);
    lab = await RestoreStage.raise(2);
    const api = await startHttpsApi(lab.stage);
    ({ url, send, perform: byHand } = api);
    token = (await send('POST /v1/tokens', { name: 'editor', role: 'operator' })).body.secret;
    await page.setViewportSize({ width: 1_300, height: 760 });
    editor = await openEditor(lab.stage.lab, page, {
      'ca.pem': readFileSync(api.caPath, 'utf8'), 'new.novacron.yaml': '', 'db.vm.json': '{ "memory": "2GiB", "imgae": "a.qcow2" }',
      'site/web.yaml': '# yaml-language-server: $schema=../absent/apply.json\nkind: VM\nname: web\nhost: h1\nmemory: 192M\n'
        + `cpuModel: qemu64\nnics: []\nboot: ${JSON.stringify(lab.stage.spec({ name: 'web', octet: 11 }).boot)}\n---\n`,
      'list.yaml': '- &base\n  kind: VM\n  name: a\n  memory: 2GiB\n  image: /a\n- <<: *base\n  name: b\n  vcpus: 2\n',
      'other.yaml': 'apiVersion: v1\nkind: Template\nobjects: []\n',
      // Nothing listens there, so a request that followed these would fail.
      '.vscode/settings.json': JSON.stringify({ 'novacron.url': 'http://127.0.0.1:1', 'http.proxy': 'http://127.0.0.1:1', 'http.proxyStrictSSL': false }),
    });
  }, 900_000);
  afterEach(async ({ task }) => {
    if (task.result?.state === 'fail') await look(`failed-${task.id}`);
    await editor.run('Notifications: Clear All Notifications');
  });
  afterAll(async () => {
    await browser?.close();
    await lab?.lower();
  });

  it('has the same schema as the command and the API', async () => {
    const { body } = await send('GET /schemas/apply.json');
    expect(JSON.parse(await lab.ok('schema', 'apply'))).toEqual(body);
    expect(JSON.parse((await attempt(['sh', '-c', `cat ${editor.home}/extensions/novacron*/dist/schemas/apply.json`])).stdout)).toEqual(body);
  });

  it('marks the mistakes in its own files, and nothing else', async () => {
    await editor.run('View: Focus Problems');
    for (const name of ['other.yaml', 'web.yaml', 'db.vm.json', 'list.yaml']) await editor.open(name);
    await problem('Property imgae is not allowed');
    await problem('Property vcpus is not allowed');
    await look('problems');
    expect(await page.locator('.markers-panel .monaco-list-row[aria-level="2"]').count()).toBe(2);
  });

  it('completes the fields of a kind, and explains a value', async () => {
    await editor.open('new.novacron.yaml');
    await complete('kind: V', 'VM');
    await complete('\nname: db\nmemo', 'memory');
    await page.keyboard.type('2GiG');
    await problem('Expected a size from 64 MiB');
    await page.keyboard.press('Home');
    await editor.run('Show or Focus Hover');
    await editor.part('.monaco-hover', 'a number without a unit is bytes').waitFor();
    await look('hover');
  });

  it("connects only over https, with the cluster's authority and a valid token", async () => {
    await editor.run('NovaCron: Connect to a Cluster');
    await editor.answer('The address', 'http://198.18.0.1:7443');
    await editor.part('.quick-input-widget', 'Use https').waitFor();
    await page.keyboard.press('Escape');
    await connect('public', token);
    await editor.notice(/api\/unreachable.*certificate/).waitFor();
    await connect('own', 'wrong');
    await editor.notice('api/unauthenticated').waitFor();
    await connect('own', token);
    await editor.notice('Connected to').waitFor();
    await look('connected');
  });

  it('sends files only from a trusted workspace, and names the line of a mistake', async () => {
    await editor.run('NovaCron: Diff with the Cluster');
    await editor.notice('Trust this workspace').waitFor();
    await editor.run('Manage Workspace Trust');
    await page.getByRole('button', { name: /^Trust\b/ }).first().click();
    await page.getByText('You trust this folder').waitFor();
    await editor.open('list.yaml');
    await editor.run('NovaCron: Apply to the Cluster');
    await inPlan('list.yaml:8');
    await look('invalid');
  });

  it('applies a folder after showing its plan', async () => {
    await row('site').click({ button: 'right' });
    await page.getByRole('menuitem', { name: 'Apply to the Cluster' }).click({ delay: 300 });
    await inPlan('VM web: create, planned');
    await look('plan');
    expect(await web()).toMatchObject({ code: 'vm/unknown' });
    await confirm('Apply');
    await editor.notice('Applied: 1 done').waitFor();
    expect(await web()).toMatchObject({ state: 'running', host: 'h1' });
  });

  it('shows a manual edit, applies no outdated plan, and restarts only when told', async () => {
    await editor.open('web.yaml');
    await editor.run('NovaCron: Apply to the Cluster');
    await editor.part('.quick-input-title', '1 unchanged').waitFor();
    await byHand('PATCH /v1/vms/web', { changes: { memory: '256M' }, restart: true, grace: '0s' });
    await confirm('Apply');
    await editor.notice('The plan has changed').waitFor();
    await inPlan('- memory: 256MiB');
    await editor.run('NovaCron: Apply to the Cluster');
    await confirm('Apply');
    await editor.notice('Not everything was applied: 1 needs-restart').waitFor();
    await editor.run('NovaCron: Apply to the Cluster');
    await confirm('Apply and Restart');
    await editor.notice('Applied: 1 done').waitFor();
  });

  it('migrates a VM from the tree', async () => {
    await page.locator('.activitybar').getByRole('tab', { name: 'NovaCron' }).click();
    await row(/web.*running, 1 vCPU, 192 MiB/).hover();
    await row('web').getByRole('button', { name: 'Migrate a VM' }).click();
    await editor.pick('h2');
    await editor.notice('web is on h2').waitFor();
    await row(/h2\s*1 VM/).waitFor();
    await look('tree');
    expect(await web()).toMatchObject({ state: 'running', host: 'h2' });
  });

  it('writes the token to no file, shows its revocation, and forgets it', async () => {
    expect(await attempt(['grep', '-rlF', token, editor.home])).toMatchObject({ code: 1, stdout: '' });
    await byHand('DELETE /v1/tokens/editor');
    await editor.part('.sidebar', 'api/unauthenticated').waitFor();
    await editor.run('NovaCron: Disconnect');
    await editor.part('.sidebar .welcome-view', 'Connect to a Cluster').waitFor();
  });
});
