/** Protection in the page, from the first repository to the loss of a host. Each case builds on the first. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync } from 'node:fs';
import { beforeAll, expect, it } from 'vitest';
import { vmName } from '../../../../contracts/identity.ts';
import { mib } from '../../../../contracts/units.ts';
import { sender } from '../../../api/requests.ts';
import { GuardView } from '../../../support/guard-view.ts';
import { RestoreStage } from '../../../support/restore-stage.ts';
import { describePage } from './harness.ts';

const slow = { timeout: 180_000 };
const volume = { name: 'shared', sizeBytes: 64 * mib };

describePage('protection in the page', { raise: () => RestoreStage.raise(2, { volumes: [{ ...volume, vm: 'shared' }] }) }, (web) => {
  const redis = (line: string) => web.lab.untilRedis('198.18.1.60', line);
  const entry = (vm = 'db') => web.lab.stage.entry(vmName(vm));
  const awaits = (text: string | RegExp) => web.page.getByText(text).first().waitFor(slow);
  const download = async (name: string): Promise<string> =>
    (await Promise.all([web.page.waitForEvent('download'), web.click('link', name)]))[0].path();
  const backup = () => web.row(', backup').first();

  beforeAll(async () => {
    const guest = await web.lab.stage.guest(
      { name: 'db', octet: 60, memoryMib: 128, host: 2, disk: { format: 'raw', sizeBytes: 64 * mib, sourceImage: null } });
    await guest.outside.close();
  });

  it('adds a repository, protects a VM and backs it up', async () => {
    const { click, fill, sees, submit, lab } = web;
    await click('link', 'Repositories');
    await click('button', 'Add repository…');
    await fill({ 'Name': 'backups', 'Location': lab.file('backups'), 'I have saved the key': true });
    const keyFile = await download('Download the key');
    await web.look('add-repository');
    await click('button', 'Add repository');
    await sees('does not exist on the machine');
    mkdirSync(lab.file('backups'));
    await click('button', 'Add repository');
    await sees('backups was created');
    await click('button', 'Close');
    await web.illustrate('repositories');
    expect(await lab.ok('repository', 'add', 'backups', lab.file('backups'), '--key-file', keyFile)).toContain('opened');
    expect(JSON.stringify((await web.send('GET /v1/audit')).body)).not.toContain(readFileSync(keyFile, 'utf8').slice(0, 16));

    await web.open('vms/db/backups');
    await click('button', 'Protect…');
    await fill({ Repository: 'backups', RPO: 'none' });
    await submit('Protect');
    await redis('SET order shipped');
    await web.press('button', 'Back up now');
    await backup().waitFor();
    await redis('SET order spoilt');
    await web.look('vm-backups');
    await click('link', 'Protection');
    await sees(/ ago$/);
    await web.illustrate('protection');
  });

  it('passes a drill without a plan, by keyboard', async () => {
    const { press, page } = web;
    await web.open('vms/db/backups');
    await press('button', 'Run drill…');
    await web.tabTo(page.getByLabel('Text on the console'));
    await page.keyboard.type('witness ready');
    await web.look('run-drill');
    await page.keyboard.press('Enter');
    await awaits('✓ console shows');
    await web.stateIs('Passed');
    await web.illustrate('drill');
    expect((await web.lab.client.drills.verify(await download('Download report'))).signer).toBe('control/control');
    await web.open('drills');
    await web.click('button', 'Drill a plan…');
    await page.getByLabel('Recovery plan (').fill('{name: p, repository: backups, vms: [{name: db, checks: [{agent: true}]}]}');
    await web.click('button', 'Drill a plan');
    await web.sees('cannot pass');
    await web.click('button', 'Close');
  });

  it('browses a point, and downloads a file and a folder', async () => {
    await web.open('vms/db/backups');
    await backup().getByRole('link', { name: 'Files' }).click();
    await web.control('link', 'redis/').click(slow);
    await web.click('link', 'appendonlydir/');
    const log = 'appendonly.aof.1.incr.aof';
    const text = readFileSync(await download(`Download ${log}`), 'utf8');
    expect([text.includes('shipped'), text.includes('spoilt')]).toEqual([true, false]);
    await web.illustrate('files');
    expect(String(execFileSync('tar', ['-xOf', await download('Download folder /redis/appendonlydir'), `./${log}`]))).toBe(text);
    expect((await web.send('GET /v1/audit?action=downloadFile')).body.items).toHaveLength(2);
    const route = `GET /${await web.control('link', `Download ${log}`).getAttribute('href')}`;
    expect((await web.send(route.replace('incr', 'gone'))).body.code).toBe('files/not-found');
    await expect.poll(async () => (await web.send('GET /v1/events?action=downloadFile')).body.items, slow)
      .toMatchObject([{ outcome: 'failed', code: 'files/not-found' }]);
    expect((await sender(web.api.url, await web.newToken('operator'))(route)).status).toBe(403);
  });

  it('restores a copy on a phone, and in place by keyboard', async () => {
    const { page, click } = web;
    const restore = backup().getByRole('button', { name: 'Restore…' });
    await web.open('vms/db/backups');
    await web.onPhone(async () => {
      await restore.click();
      await click('button', 'Restore');
      await awaits('It is disconnected');
      await click('button', 'Close');
    });
    expect([(await entry('db-restored')).desired, await redis('GET order')]).toEqual(['running', 'spoilt']);
    await (await web.lab.client.operations.stopVm({ vm: 'db-restored', grace: 0 })).wait();
    const { out } = await web.lab.novacron('restore', 'db', '--point', '2001-01-01T00:00Z', '--yes', '--restart');
    expect([out, (await entry()).desired]).toEqual([expect.stringContaining('repository/no-point'), 'running']);
    await web.tabTo(restore);
    await page.keyboard.press('Enter');
    await web.tabTo(page.getByLabel('As a copy'));
    await page.keyboard.press('ArrowRight');
    await web.look('restore');
    await web.press('button', 'Restore');
    await awaits('To go back, restore the point');
    await web.press('button', 'Close');
    expect(await redis('GET order')).toBe('shipped');
  });

  it('creates, runs, pauses and deletes a schedule', async () => {
    const { click, fill, sees } = web;
    await web.open('schedules');
    for (const fields of [{ VM: 'db', Time: '03:30' }, { Task: 'Run a drill', VMs: 'db', When: 'Every Sunday' }]) {
      await click('button', 'Create schedule…');
      await fill({ ...fields as object, 'Time zone': 'Europe/Berlin' });
      await web.look('new-schedule');
      await click('button', 'Create schedule');
      await sees('was created, and first runs');
      await click('button', 'Close');
    }
    await sees('0 4 * * SUN (Europe/Berlin)');
    await web.illustrate('schedules');
    await click('link', 'backup-db');
    await sees('30 3 * * * (Europe/Berlin)');
    await click('button', 'Run now');
    await sees('Completed');
    await click('button', 'Pause');
    await sees('Paused');
    await web.look('schedule');
    await click('button', 'Resume');
    await click('button', 'Delete…');
    await web.submit('Delete');
    expect((await web.send('GET /v1/schedules/backup-db')).status).toBe(404);
    await web.open('repositories/offsite');
    await click('button', 'Remove…');
    await web.submit('Remove');
    expect((await web.send('GET /v1/repositories')).body.items).toMatchObject([{ name: 'backups' }]);
  });

  it('changes the RPO, and recovers a lost host by keyboard', async () => {
    const { page, press, lab: { stage } } = web;
    await web.open('vms/db/backups');
    await web.click('button', 'Change RPO…');
    await web.fill({ RPO: '30s' });
    await web.submit('Change RPO');
    expect((await entry()).protection?.rpoMs).toBe(30_000);
    await redis('SET order paid');
    await web.lab.client.protections.backup('db');
    await page.reload();
    await Promise.all([web.sees('Replicating'), web.sees('points in all'), backup().waitFor()]);
    await web.illustrate('points');
    await (await stage.guest({ name: 'shared', octet: 61, memoryMib: 128, host: 2, volume })).outside.close();
    await stage.process('host-h2').kill();
    for (const vm of ['db', 'shared']) await new GuardView({ lab: stage.lab, host: stage.lab.host(2), vm: vmName(vm) }).cutPower();
    for (const [view, button] of Object.entries({ 'vms/db': 'db', 'hosts/h2': '1 VM', 'overview': '1 VM' })) {
      await web.open(view);
      await web.control('button', `Recover ${button}…`).waitFor();
      await web.row(/s old.*Recover it from backups/).waitFor();
      await (view === 'overview' ? web.illustrate('lost-host') : web.look(`lost-${view.slice(-2)}`));
    }
    const [status, unfenced, unconfirmed] = await Promise.all([web.lab.novacron('status'),
      web.lab.novacron('recover', 'db'), web.lab.novacron('recover', '--host', 'h2', '--fence', 'its power is off')]);
    expect(status.out).toMatch(/^db +backups .* s old[^]*recover --host h2 --fence/m);
    expect(unfenced.out).toContain('recovery/unfenced');
    expect(unconfirmed.out).toContain('recovery/unconfirmed');
    await press('button', 'Recover 1 VM…');
    await web.tabTo(page.getByLabel('How do you know that h2 is off?'));
    await page.keyboard.type('I switched its power off\n');
    await web.sees('Those of the last');
    await web.illustrate('recover');
    expect((await entry()).owner).toBe('h2');
    await press('button', 'Recover');
    await web.row(/db.*Running.*h1/).waitFor(slow);
    await press('button', 'Close');
    expect((await entry()).recovery?.evidence).toEqual({ kind: 'manual', statement: 'I switched its power off' });
    expect(await redis('GET order')).toBe('paid');
  });

  it('fails over the VM on a shared volume', async () => {
    await web.open('hosts/h2');
    await web.click('button', 'Fail over…');
    await web.fill({ 'How do you know that h2 is off?': 'I switched its power off' });
    await web.submit('Fail over');
    expect((await entry('shared')).owner).toBe('h1');
  });

  it('unprotects a VM, protects it from the list, and offers a viewer nothing', async () => {
    await web.open('vms/db/backups');
    await web.click('button', 'Unprotect…');
    await web.submit('Unprotect');
    await web.sees('db is not protected');
    await web.sees(/points in all/);
    await web.open('vms');
    await web.row('db').first().getByRole('checkbox').check();
    await web.click('button', 'Protect…');
    await web.fill({ Repository: 'backups' });
    await web.click('button', 'Protect');
    await awaits('1 of 1 done');
    await web.open('protection');
    await web.click('button', 'Recover…');
    await web.fill({ VMs: 'db' });
    await web.click('button', 'Review');
    await web.sees('h1 is not lost');
    await web.signIn(await web.newToken('viewer'));
    await web.open('protection/db');
    await web.row('consistent').first().waitFor();
    expect(await web.page.getByRole('button', { name: /…|Back up/ }).count()).toBe(0);
  });
});
