/** Graphs and e-mail in the page and the CLI, with a real guest and a real SMTP server. */
import { mkdirSync, readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { hostSubject, stepsOf, summariesOf, type UsageStep } from '../../../../contracts/monitoring/usage.ts';
import { mib } from '../../../../contracts/units.ts';
import { hostStateDirectory } from '../../../../lab/compose.ts';
import type { Lab } from '../../../../lab/lab.ts';
import { SeriesStore } from '../../../../runners/host/usage/series-store.ts';
import { sender } from '../../../api/requests.ts';
import { startMailServer } from '../../../support/mail-server.ts';
import { RestoreStage } from '../../../support/restore-stage.ts';
import { describePage } from './harness.ts';

const patiently = { timeout: 180_000, interval: 3_000 };

/** An invented week of h1, with an outage in its middle. */
async function prepare(lab: Lab): Promise<void> {
  const folder = join(hostStateDirectory(lab, lab.host(1)), 'history');
  mkdirSync(folder, { recursive: true });
  const store = new SeriesStore(join(folder, 'graphs.sqlite'));
  for (const [at, atMs] of stepsOf('week', Date.now()).slice(0, -1).entries()) {
    if (at > 150 && at < 190) continue;
    const load = 1.3 + Math.sin(at * Math.PI / 24) + (at * at % 7) / 20;
    await store.add(new Map([[hostSubject, summariesOf({
      cpuPercent: 25 * load, memoryUsedBytes: (2 + load) * totalmem() / 8, memoryBytes: totalmem(), readBytesPerSecond: 9 * mib * load,
      writtenBytesPerSecond: 3 * mib * load, receivedBytesPerSecond: mib * load, sentBytesPerSecond: 4 * mib * load,
      lagMs: at === 190 ? 95_000 : 3_000 * load, rpoMissedCount: at === 190 ? 3 : 0,
    })]]), atMs);
  }
  await store.close();
}

describePage('monitoring', { raise: () => RestoreStage.raise(2, { prepare }) }, (web) => {
  const measured = async (): Promise<UsageStep[]> =>
    (await web.send('GET /v1/vms/db/usage')).body.steps.filter(({ hosts }: UsageStep) => hosts.length > 0);
  const graph = (name: string) => web.control('figure', name);
  const printed = async (...words: string[]): Promise<string> => {
    const text = await web.lab.ok(...words);
    console.info(`$ novacron ${words.join(' ')}\n${text}`);
    return text;
  };

  it('draws a week of a host, with its outage as a gap', async () => {
    await web.open('hosts/h1/graphs');
    await web.press('button', 'Week');
    await graph('RPO').locator('canvas').waitFor();
    await web.illustrate('graphs');
    const hasLineAt = (share: number) => graph('CPU').locator('canvas').evaluate((canvas: any, x) =>
      canvas.getContext('2d').getImageData(canvas.width * x, 0, 1, canvas.height).data
        .some((red: number, at: number, all: number[]) => at % 4 === 0 && all[at + 2]! > red + 100), share);
    await expect.poll(() => Promise.all([0.3, 0.56, 0.8].map(hasLineAt)), patiently).toEqual([true, false, true]);
    await graph('CPU').locator('.u-over').hover();
    await web.sees(/, not measured$/);
    await web.page.emulateMedia({ colorScheme: 'dark' });
    await web.onPhone(() => web.click('button', 'Month'));
    await graph('RPO').locator('canvas').waitFor();
    await web.look('graphs-month');
    await web.page.emulateMedia({ colorScheme: 'light' });
  });

  it('follows a VM to another host', async () => {
    const guest = await web.lab.protectedGuest('db', 151);
    await guest.begin();
    const busyOn = (host: string) => expect.toSatisfy((step: UsageStep) => step.hosts.includes(host) && step.memoryBytes === 128 * mib
      && [step.cpuPercent, step.memoryUsedBytes, step.writtenBytesPerSecond, step.receivedBytesPerSecond, step.lagMs].every((value = 0) => value > 0));
    await expect.poll(measured, patiently).toContainEqual(busyOn('h1'));
    await web.lab.ok('migrate', 'db', '--to', 'h2', '--watch');
    await expect.poll(measured, patiently).toEqual(expect.arrayContaining([busyOn('h1'), busyOn('h2')]));
    expect(await printed('vm', 'usage', 'db')).toMatch(/CPU used .*·+[▁-█]+.*RPO lag.*measured on h1, h2/s);
    await web.open('vms/db');
    await web.click('link', 'Graphs');
    await web.sees(/Measured on h1 from .*; on h2 from/);
    await graph('RPO').locator('canvas').waitFor();
    await web.look('graphs-vm');
  });

  it('follows no deleted namesake into a project, whose members see only their own graphs', async () => {
    expect(await measured()).not.toEqual([]);
    await web.lab.ok('vm', 'delete', 'db', '--yes');
    await web.send('PUT /v1/projects/shop', {});
    await web.send('POST /v1/vms', { spec: { ...web.lab.stage.spec({ name: 'db', octet: 151 }), nics: [], project: 'shop' }, host: 'h2', start: false });
    const token = await web.newToken('viewer', 'shop');
    const member = sender(web.api.url, token);
    await expect.poll(async () => (await member('GET /v1/vms/db/usage')).status, patiently).toBe(200);
    expect(await measured()).toEqual([]);
    expect((await member('GET /v1/hosts/h2/usage')).status).toBe(403);
    await web.signIn(token);
    await web.open('vms/db/graphs');
    await web.sees('Nothing was measured in this period.');
  });

  it('sets e-mail up, and mails a scheduled backup, drill and migration that fail', async () => {
    const { settings: { server }, login, messages } = await startMailServer();
    await web.signIn();
    await web.click('link', 'E-mail');
    await web.press('button', 'Set up…');
    await web.fill({ 'SMTP server': server, 'From': 'vms@example.net', 'To': 'ops@example.net', 'User': 'vms', 'Password': login.password });
    await web.page.getByText('More options').click();
    await web.page.locator('textarea').fill(login.ca);
    await web.look('email-form');
    await web.submit('Set up');
    await web.click('button', 'Change…');
    await web.fill({ From: 'east@example.net' });
    await web.submit('Change');
    await web.onPhone(async () => {
      await web.click('button', 'Send a test…');
      await web.click('button', 'Send a test');
      await web.sees('The mail server has accepted it');
      await web.click('button', 'Close');
    });

    await web.send('POST /v1/vms', { spec: web.lab.stage.spec({ name: 'web', octet: 152 }), host: 'h1', start: false });
    await expect.poll(async () => (await web.send('GET /v1/vms/web')).body.state, patiently).toBe('stopped');
    await web.send('POST /v1/hosts/h2/cordon', {});
    const plan = { name: 'shop', repository: 'offsite', vms: [{ name: 'web' }] };
    for (const [name, input] of Object.entries({ backup: { vm: 'web' }, migrate: { vm: 'web', to: 'h2' }, drill: { plan } })) {
      expect((await web.send(`POST /v1/scheduled/${name}`, { name, every: '7d', ...input })).body).toMatchObject({ name });
      await web.send(`POST /v1/schedules/${name}/trigger`, {});
    }
    await expect.poll(async () => (await web.send('GET /v1/events')).body.items
      .filter(({ via, outcome }: any) => via === 'schedule' && outcome === 'failed'), patiently).toHaveLength(3);
    // New settings also end the pause, in case one failure was mailed before the others.
    await printed('email', 'set', '--server', server, '--from', 'vms@example.net', '--to', 'ops@example.net', '--user', 'vms',
      '--password-file', web.lab.file('password', `${login.password}\n`), '--ca-file', web.lab.file('mail.pem', login.ca));
    const all = async () => (await messages()).map(({ subject, text }) => `${subject}\n${text}`).join('\n');
    for (const title of ['backup of web', 'migration of web', 'drill']) await expect.poll(all, patiently).toContain(`The ${title} failed`);
    console.info(await all());
    expect(await printed('email', 'show')).toMatch(/ops@example\.net +20/);
    expect(JSON.stringify((await web.send('GET /v1/audit')).body) + readFileSync(web.lab.stage.lab.logPath('api'), 'utf8')).not.toContain('word-7');
    await web.look('email');
    await web.click('button', 'Turn off…');
    await web.submit('Turn off');
    await web.sees('E-mail is off.');
  });
});
