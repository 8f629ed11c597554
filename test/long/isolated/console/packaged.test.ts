/**
 * From the package to a passed drill in the page alone, on two machines under systemd, with the
 * browser on a third. Each case builds on those before it.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { FastTier } from '../../../../lab/machines/fast-tier.ts';
import { libguestfsTree } from '../../../../lab/machines/libguestfs-tree.ts';
import type { Machine } from '../../../../lab/machines/machine.ts';
import { openOutsideBrowser, readRun, signIn } from '../../../../lab/machines/temporal-ui.ts';
import { installationRoot } from '../../../../lib/installation.ts';
import { gesturesOn } from '../../../support/browser.ts';
import { describeWith, missingForLab, missingPrograms } from '../../../support/lab-needs.ts';
import { testMsMax } from '../../../support/machines-demo.ts';
import { diskImage } from './boot-images.ts';

const patiently = { timeout: 300_000, interval: 3_000 };
const booted = 'witness ready';

describeWith('the page of an installed cluster', [...missingForLab(), ...missingPrograms('chromium')], () => {
  let tier: FastTier;
  let h1: Machine;
  let h2: Machine;
  let browser: Browser | undefined;
  let page: Page;
  let web: ReturnType<typeof gesturesOn>;
  let webUrl: string;

  const look = async (name: string): Promise<void> => {
    const folder = process.env['NOVACRON_SCREENSHOTS'];
    if (folder !== undefined) await page.screenshot({ path: join(folder, `packaged-${name}.png`) });
  };
  const open = (fragment: string) => page.goto(`${webUrl}/#/${fragment}`);
  const beginRepository = async (name: string): Promise<void> => {
    await open('repositories');
    await web.click('button', 'Add repository…');
    await web.click('link', 'Download the key');
    await web.fill({ 'Name': name, 'I have saved the key': true });
  };
  const tryLocation = async (location: string, answer: string): Promise<void> => {
    await web.fill({ Location: location });
    await web.click('button', 'Add repository');
    await web.sees(answer);
  };

  beforeAll(async () => {
    execFileSync(process.execPath, [join(installationRoot, 'web/build.mjs')]);
    tier = await FastTier.raise({ machineCount: 2, shared: ['/mnt/backups'], root: await libguestfsTree() });
    [h1, h2] = [tier.machine(1), tier.machine(2)];
    const init = await h1.novacron<Record<'webUrl' | 'caPath' | 'tokenCommand', string>>('init');
    await Promise.all([tier.join(h2), tier.placeSmallGuest()]);
    ({ browser, page } = await openOutsideBrowser(tier.lab, await h1.run(`cat ${init.caPath}`)));
    [web, webUrl] = [gesturesOn(page), init.webUrl];
    await page.goto(webUrl);
    await signIn(page, (await h1.run(init.tokenCommand)).trim());
    await web.sees('Sign out');
  }, testMsMax);
  afterEach(async ({ task }) => {
    if (task.result?.state === 'fail') await look(`failed-${task.id}`);
    await page.keyboard.press('Escape');
  });
  afterAll(async () => {
    await browser?.close();
    await tier?.lower();
  }, testMsMax);

  it('uploads an image to the joined host, and creates a VM from it', async () => {
    await open('vms');
    await web.control('link', 'Create VM').first().click();
    await web.click('button', 'Upload…');
    await page.getByLabel('ISO or disk image').setInputFiles(join(tier.media, 'small.qcow2'));
    await web.fill({ 'Store on': 'h2' });
    await web.submit('Upload');
    await web.control('option', 'small.qcow2').waitFor({ state: 'attached' });
    await page.getByText('More options').click();
    await web.fill({ Name: 'web', Memory: '192M', Host: 'h2' });
    await look('create');
    await web.click('button', 'Create VM');
    await web.stateIs('Running');
    await web.click('link', 'Logs');
    await web.sees(booted);
    await h2.run('cmp /media/small.qcow2 "$(find /var/lib/novacron -name small.qcow2)"');
    expect(tier.vmmsOf(h2, 'web')).toHaveLength(1);
  });

  it('adds a mount that only root can write as a repository, and protects the VM', async () => {
    const permissions = () => h1.run('stat -c "%a %G" /mnt/backups');
    expect(await permissions()).toBe('755 root\n');
    await beginRepository('backups');
    await tryLocation('/mnt/backups', 'backups was created');
    await look('repository');
    // A busy machine may not answer in time.
    expect(await page.locator('dialog .warn', { hasNotText: 'was not checked' }).allInnerTexts()).toEqual([]);
    expect(await permissions()).toBe('2770 novacron-repository\n');
    await web.click('button', 'Close');
    await open('vms/web/backups');
    await web.click('button', 'Protect…');
    await web.fill({ Repository: 'backups' });
    await web.submit('Protect');
    await web.control('link', 'Files').first().waitFor();
    await look('points');
  });

  it('browses a point and downloads a file', async () => {
    await open('vms/web/backups');
    await web.control('link', 'Files').first().click();
    await web.control('link', 'boot/').or(page.getByRole('alert')).first().waitFor(patiently);
    expect(await page.getByRole('alert').allInnerTexts()).toEqual([]);
    await web.click('link', 'boot/');
    await web.click('link', 'grub/');
    const [file] = await Promise.all([page.waitForEvent('download'), web.click('link', 'Download grub.cfg')]);
    expect(readFileSync(await file.path(), 'utf8')).toContain('rdinit=/disk-init');
    await look('files');
  });

  it('passes a drill, and shows its run in Temporal', async () => {
    await open('vms/web/backups');
    await web.click('button', 'Run drill…');
    await page.getByLabel('Text on the console').fill(booted);
    await web.submit('Run drill');
    await web.stateIs('Passed');
    await web.sees(`✓ console shows "${booted}"`);
    await look('drill');
    await page.goto((await web.control('link', 'Open in Temporal ↗').getAttribute('href'))!);
    expect((await readRun(page)).input).toContain('backups');
    await look('temporal');
  });

  it('leaves unsuitable directories as they are, and warns of one that it creates', async () => {
    await h1.run(`mkdir -p /srv/full/keys /var/empty-one; ln -s /var/empty-one /srv/link
      install -d -o daemon /srv/theirs; mkdir -m 700 /srv/closed`);
    const state = () => h1.run('find /srv /var/empty-one -printf "%p %m %g\\n"');
    const before = await state();
    await beginRepository('local');
    for (const [location, cause] of Object.entries({
      '/srv/full': 'it is not empty', '/srv/theirs': 'root does not own it', '/srv/no/where': 'its parent does not exist',
      '/srv/closed/new': 'the services cannot enter /srv/closed', '/var/empty-one': '/var/empty-one is below none of /mnt',
      '/srv/link': '/var/empty-one is below none', '/srv/link/new': '/var/empty-one/new is below none',
    })) await tryLocation(location, `${location} cannot be set up: ${cause}`);
    await look('refusal');
    expect(await state()).toBe(before);
    expect(await h1.run('stat -c "%a %U" /run/novacron-directory.sock')).toBe('600 novacron-api\n');
    await tryLocation('/srv/local', '/srv/local did not exist and was created');
    await web.sees('/srv/local is on the root file system');
    await look('warnings');
    expect([...await h1.failedUnits(), ...await h2.failedUnits()]).toEqual([]);
  });

  it('recovers the VM by its name on the command line when its host dies', async () => {
    const image = '/var/lib/novacron/images/tiny.raw';
    writeFileSync(h2.path(image), diskImage());
    await h1.run(`for vm in sound damaged; do
      novacron vm create $vm --host h2 --image ${image} --memory 64M
      novacron protect $vm --to backups; done`);
    await h2.vanish();
    await expect.poll(() => h1.run('novacron vm stranded'), patiently).toContain('novacron recover web');
    expect(await h1.novacron('recover web --yes')).toMatchObject({ failure: { code: 'recovery/unfenced' } });
    console.info(await h1.run('novacron recover web --fence "h2 has no power" --yes'));
    expect(await h1.run('novacron vm list')).toMatch(/web +running +h1/);
    await expect.poll(() => h1.run('novacron vm logs web'), patiently).toContain(booted);
  });

  it('recovers the rest of that host in the page, without a VM whose points are damaged', async () => {
    await h1.run('find /mnt/backups/vms/damaged* -type f -exec shred --exact --iterations=1 {} +');
    await open('overview');
    await web.click('button', 'Recover 2 VMs…');
    await web.fill({ 'How do you know that h2 is off?': 'It has no power' });
    await web.click('button', 'Review');
    await web.sees('damaged is left out');
    await look('review');
    await web.click('button', 'Recover');
    await web.row(/sound.*Running.*h1/).waitFor();
    await look('recovered');
    // Ends are recorded in their order, so this later one shows that all recoveries are there.
    await h1.run('novacron vm stop sound --grace 0');
    const audit = () => h1.run('novacron audit list');
    await expect.poll(audit, patiently).toMatch(/stopVm.*succeeded/);
    expect((await audit()).match(/recoverVms.*succeeded/g), 'a review is no recovery').toHaveLength(2);
  });
});
