/** Images, consoles from another machine, and a VM's changes in the web page, in a real lab. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from 'vitest';
import { mib } from '../../../contracts/units.ts';
import { startApi, type LabApi } from '../../../lab/api.ts';
import { imageDirectory } from '../../../lab/compose.ts';
import { commandIn } from '../../../lab/processes.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { openBrowser, type Browser } from '../../support/browser.ts';
import { describeWith, missingForLab, missingPrograms } from '../../support/lab-needs.ts';
import { stageMsMax } from '../../support/move-stage.ts';
import { RestoreStage } from '../../support/restore-stage.ts';

const slow = { timeout: 60_000 };

describeWith('day two', [...missingForLab(), ...missingPrograms('chromium')], () => {
  let lab: RestoreStage;
  let browser: Browser;
  let api: LabApi;
  const entry = async (vm = 'db') => (await lab.client.vms.get(vm)).entry;

  /** A new image that only h1 has. */
  function image(name: string): { path: string; content: Buffer } {
    const [path, content] = [join(imageDirectory(lab.stage.lab), name), randomBytes(8 * mib)];
    writeFileSync(path, content);
    return { path, content };
  }

  /** The CLI in h1's network, with a configuration that names no host's socket. */
  function remoteCli(...words: string[]) {
    const { operatorConfigPath } = lab.stage.services;
    const read = (path: string) => JSON.parse(readFileSync(path, 'utf8'));
    const { ledger } = read(operatorConfigPath.replace(/operator\.json$/, 'host-h1.json'));
    const config = lab.file('remote.json', JSON.stringify({ ...read(operatorConfigPath), ledger, hosts: {}, api: undefined }));
    const [program = '', ...args] = commandIn(lab.stage.lab.host(1).namespace,
      [process.execPath, scriptPath('cli/main.ts'), '--config', config, ...words]);
    const child = spawn(program, args);
    onTestFinished(() => void child.kill());
    let text = '';
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => { text += chunk; });
    return { child, exited: once(child, 'close'), prints: (wanted: RegExp) => expect.poll(() => text, slow).toMatch(wanted) };
  }

  /** Fills in a dialog of the page and waits until it has closed, or returns its refusal. */
  async function submit(label: string, fields: Record<string, string | true> = {}, row?: string) {
    const { page } = browser;
    await (row === undefined ? page : page.getByRole('row', { name: row })).getByRole('button', { name: `${label}…` }).click();
    const dialog = page.getByRole('dialog');
    for (const [name, value] of Object.entries(fields)) {
      await (value === true ? dialog.getByLabel(name).check() : dialog.getByLabel(name).fill(value));
    }
    await dialog.locator('.loading').waitFor({ state: 'detached' });
    await dialog.getByRole('button', { name: label, exact: true }).click();
    await page.locator('dialog[open]:not(:has([role=alert]))').waitFor({ state: 'detached' });
    return dialog.allTextContents();
  }

  beforeAll(async () => {
    [lab, browser] = await Promise.all([RestoreStage.raise(2, { hostsWithoutImages: ['h2'] }), openBrowser()]);
    api = await startApi(lab.stage.lab, lab.stage.services);
    await browser.page.goto(api.webUrl);
  }, stageMsMax);
  afterEach(({ task }) => browser.check(task));
  afterAll(async () => {
    await browser?.close();
    await lab?.lower();
  });

  it('fetches an image to the host that lacks it, and refuses one that no host has', async () => {
    const { path, content } = image('data.raw');
    const spec = (sourceImage: string) => ({
      ...lab.stage.spec({ name: 'db', octet: 40, memoryMib: 128 }), cpuModel: undefined,
      disks: [{ name: 'root', size: '64M', sourceImage }] });
    await expect(lab.client.vms.create(spec(`${path}.typo`), { host: 'h2' })).rejects.toMatchObject({ code: 'vm/image-refused' });
    await lab.client.vms.create(spec(path), { host: 'h2', start: false });
    expect(readFileSync(join(lab.paths('db', 2).disksDirectory, 'root.img')).subarray(0, 8 * mib).equals(content)).toBe(true);
    expect((await entry()).spec.cpuModel).toBe('Westmere');
    expect((await lab.novacron('vm', 'console', 'db')).err).toContain('db is stopped');
    await lab.client.vms.start('db');
    expect((await lab.novacron('vm', 'console', 'db', '--vnc')).err).toContain('vm edit db screen=true');
  });

  it('edits the VM in the page, and adds a disk from another host and a card', async () => {
    const { page, click, look, sees } = browser;
    await page.goto(`${api.url}/#/vms/db`);
    expect(await submit('Edit', { Memory: '160M', Screen: true })).toEqual([expect.stringContaining('needs a restart')]);
    await look('edit');
    await click('button', 'Close');
    expect(await submit('Stop', { 'Time to shut down': '0' })).toEqual([]);
    expect(await submit('Edit', { Memory: '160M', Screen: true })).toEqual([]);
    await sees('160 MiB');
    await click('button', 'Start');
    await browser.stateIs('Running');
    await lab.untilRedis('198.18.1.40', 'PING');
    expect(await submit('Resize', { 'New size': '32M' }, 'root')).toEqual([expect.stringContaining('would shrink')]);
    await click('button', 'Close');
    expect(await submit('Resize', { 'New size': '96M' }, 'root')).toEqual([]);
    expect(await submit('Add disk', { Name: 'root', Size: '1G' })).toEqual([expect.stringContaining('root exists')]);
    await click('button', 'Close');
    expect(await submit('Add disk', { Image: image('more.raw').path })).toEqual([]);
    expect(await submit('Add card', { Segment: 'lab' })).toEqual([]);
    await sees(/^eth1$/);
    await click('link', 'History');
    await sees('nics.eth1');
    await sees('disks.root.sizeBytes');
    await look('vm');
    expect((await entry()).spec).toMatchObject({ memoryBytes: 160 * mib, screen: true,
      disks: [{ sizeBytes: 96 * mib }, { name: 'disk1', sizeBytes: 8 * mib }], nics: [{}, { name: 'eth1' }] });
  });

  it('resets the VM from the page, and shows its logs', async () => {
    const { click, look, sees } = browser;
    const { startedBy } = await entry();
    expect(await submit('Reset')).toEqual([]);
    expect((await entry()).startedBy).not.toBe(startedBy);
    await lab.untilRedis('198.18.1.40', 'PING');
    await click('link', 'Logs');
    await sees(/tick \d+/);
    await look('logs');
  });

  it('keeps consoles and screens, in the page and in the CLI, through a migration', async () => {
    const { page, look, sees, stateIs } = browser;
    const socketPath = lab.file('vnc.sock');
    const [serial, screen] = [remoteCli('vm', 'console', 'db'), remoteCli('vm', 'console', 'db', '--listen', socketPath)];
    const greeting = async (): Promise<string> => {
      const viewer = connect(socketPath);
      return String((await once(viewer, 'data').finally(() => viewer.destroy()))[0]);
    };
    const types = async (text: string, host: number): Promise<void> => {
      serial.child.stdin.write(text);
      await expect.poll(() => readFileSync(lab.paths('db', host).serialLog, 'utf8'), slow).toContain(text);
    };
    await page.goto(`${api.url}/#/screen/db`);
    await page.locator('canvas[width="720"]').waitFor();
    await serial.prints(/on h2[^]*tick \d+/);
    await types('@@', 2);
    await screen.prints(/point a VNC viewer/);
    expect(statSync(socketPath).mode & 0o077).toBe(0);
    expect(await greeting()).toBe('RFB 003.008\n');

    await lab.client.migrate('db', { to: 'h1', downtimeBudget: '1s' });
    await sees('On h1.');
    await stateIs('Connected');
    await expect.poll(() => page.locator('canvas[width="720"]').count(), slow).toBe(1);
    await look('screen');
    await page.keyboard.press('Control+]');
    await page.keyboard.press('Enter');
    await sees('Hardware');
    await serial.prints(/on h1[^]*tick \d+/);
    await types('%%', 1);
    expect(await greeting()).toBe('RFB 003.008\n');
    await screen.prints(/connected to db on h1/);
    serial.child.stdin.write('\x1d');
    screen.child.kill('SIGINT');
    expect(await Promise.all([serial.exited, screen.exited])).toEqual([[0, null], [0, null]]);
  });

  it('snapshots, reverts and clones the VM in the page', async () => {
    const { page, look, sees } = browser;
    await lab.ok('protect', 'db', '--to', 'offsite');
    await page.goto(`${api.url}/#/vms/db/snapshots`);
    expect(await submit('Take snapshot', { Name: 'before' })).toEqual([]);
    await page.getByRole('row', { name: 'before' }).waitFor();
    await look('snapshots');
    await page.setViewportSize({ width: 360, height: 700 });
    await look('narrow-vm');
    const { startedBy } = await entry();
    expect(await submit('Revert', { 'Time to shut down': '1s' }, 'before')).toEqual([]);
    expect((await entry()).startedBy).not.toBe(startedBy);
    expect(await submit('Delete', {}, 'before')).toEqual([]);
    await sees('No snapshot yet');
    expect(await submit('Clone', { 'Name of the copy': 'twin' })).toEqual([]);
    await page.getByRole('heading', { name: 'twin' }).waitFor();
    expect((await entry('twin')).spec.disks).toHaveLength(2);
  });
});
