/** A VM's life in the page, from the upload of its image to its deletion. */
import { hash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { gib, mib } from '../../../../contracts/units.ts';
import { imageDirectory } from '../../../../lab/compose.ts';
import { diskImage, installerIso } from './boot-images.ts';
import { describePage } from './harness.ts';

const slow = { timeout: 60_000 };

describePage('VMs in the page', {}, (web) => {
  const images = () => imageDirectory(web.lab.stage.lab);
  const partials = () => readdirSync(images()).filter((name) => name.startsWith('.'));
  const states = async () => Object.fromEntries((await web.lab.client.vms.list()).map(({ vm, state }) => [vm, state]));
  const specOf = async (vm: string) => (await web.lab.client.vms.get(vm)).entry.spec;
  const prints = (vm: string, word: string) =>
    expect.poll(() => readFileSync(web.lab.paths(vm).serialLog, 'utf8'), slow).toContain(word);
  const choose = async (name: string, content: Buffer, sizeBytes = content.length) => {
    const file = web.lab.file(name);
    writeFileSync(file, content);
    truncateSync(file, sizeBytes);
    await web.page.getByLabel('ISO or disk image').setInputFiles(file);
    await web.fill({ 'Store on': 'h1' });
  };

  it('uploads an image whole, and refuses a wrong checksum, a taken name and a cut ISO', async () => {
    const { click, fill, sees, submit } = web;
    const content = diskImage(20 * mib);
    await click('link', 'Images');
    await click('button', 'Upload…');
    await choose('my disk.raw', content);
    await fill({ Checksum: '0'.repeat(64) });
    await click('button', 'Upload');
    await sees('its checksum is');
    await fill({ Checksum: hash('sha256', content).toUpperCase() });
    await submit('Upload');
    await web.row('my-disk.raw').waitFor();
    await click('button', 'Upload…');
    await choose('cut.iso', installerIso(), 100_000);
    for (const [Name, refusal] of Object.entries({ '': 'cut off', 'my-disk.raw': 'exists', 'isos/a.iso': 'up to 200 letters' })) {
      await fill({ Name });
      await click('button', 'Upload');
      await sees(refusal);
    }
    await web.look('upload');
    await click('button', 'Close');
    expect([readFileSync(join(images(), 'my-disk.raw')).equals(content), partials()]).toEqual([true, []]);
  });

  it('shows the progress of an upload, and leaves nothing of a cancelled one', async () => {
    await web.click('button', 'Upload…');
    await choose('large.raw', diskImage(), gib);
    await web.click('button', 'Upload');
    await web.sees(/MiB of 1(\.0+)? GiB/);
    expect(partials()).toHaveLength(1);
    await web.page.keyboard.press('Escape');
    await web.click('button', 'Cancel upload');
    await expect.poll(partials, slow).toEqual([]);
    expect(readdirSync(images())).not.toContain('large.raw');
  });

  it('creates a VM from an image by keyboard, after a mistake', async () => {
    const { page: { keyboard }, control, press, sees, tabTo } = web;
    await press('link', 'VMs');
    await press('link', 'Create VM');
    await control('option', 'my-disk.raw').waitFor({ state: 'attached' });
    await tabTo(control('textbox', 'Name'));
    for (const text of ['web', 'my-disk']) await keyboard.type(text).then(() => keyboard.press('Tab'));
    await web.illustrate('create-vm');
    await keyboard.type('64\n');
    await sees(/memory: found "64"/);
    await keyboard.type('M\n');
    await web.stateIs('Running');
    await prints('web', 'booted-image');
    await sees('install qemu-guest-agent in web');
  });

  it('installs a VM from an uploaded ISO at 390 px, boots the result and changes the CD', () => web.onPhone(async () => {
    const { click, fill, submit } = web;
    await click('button', 'Menu');
    await click('link', 'VMs');
    await click('link', 'Create VM');
    await click('link', 'ISO');
    await web.sees('Install onto');
    await click('button', 'Upload…');
    await choose('installer.iso', installerIso());
    await submit('Upload');
    await web.control('option', 'installer.iso').waitFor({ state: 'attached' });
    await fill({ 'Name': 'mail', 'Memory': '64M', 'Disk size': '16M' });
    await click('button', 'Create VM');
    await web.stateIs('Connected');
    await prints('mail', 'ran-installer');
    await click('link', 'Show VM');
    await click('button', 'Reset…');
    await submit('Reset');
    await prints('mail', 'booted-installed');
    await click('button', 'Stop…');
    await fill({ 'Time to shut down': '0' });
    await submit('Stop');
    await click('button', 'Eject…');
    await submit('Eject');
    await web.row('CD-ROM').waitFor({ state: 'detached' });
    await click('button', 'Insert ISO…');
    await fill({ 'Boot from it until it is ejected': true });
    await submit('Insert ISO');
    expect((await specOf('mail')).boot).toMatchObject({ order: ['cd1', 'disk0'] });
    expect((await specOf('mail')).disks).toMatchObject([{ name: 'disk0' }, { name: 'cd1', cdrom: true }]);
  }));

  it('edits hardware and labels, and removes a disk', async () => {
    const { click, fill, submit } = web;
    await web.open('vms/mail');
    for (const [label, values] of Object.entries({ 'Edit': { Memory: '96M' }, 'Add disk': { Name: 'data', Size: '8M' }, 'Set labels': { Labels: 'tier=mail' } })) {
      await click('button', `${label}…`);
      await fill(values);
      await submit(label);
    }
    await web.row('data').getByText('Remove…').click();
    await fill({ 'Type "data" to confirm': 'data' });
    await submit('Remove');
    expect(await specOf('mail')).toMatchObject({ memoryBytes: 96 * mib, labels: { tier: 'mail' }, disks: [{}, {}] });
    await click('link', 'History');
    await web.sees('disks.data');
    await web.look('history');
  });

  it('lists a running creation from a spec, and cancels it', async () => {
    const { lab, click } = web;
    const { pid } = lab.stage.lab.started('host-h1');
    await web.open('new/vm/spec');
    await web.fill({ 'Spec in YAML or JSON': 'name: late\nmemory: 64M\ndisks: [{size: 8M}]' });
    process.kill(pid, 'SIGSTOP');
    try {
      await click('button', 'Create VM');
      await expect.poll(states, slow).toHaveProperty('late');
      await web.control('button', 'Cancel').waitFor();
      await click('link', 'Tasks');
      await web.row('late').getByRole('progressbar').waitFor();
      await Promise.all([web.page.waitForResponse('**/cancel'), click('button', 'Cancel')]);
    } finally {
      process.kill(pid, 'SIGCONT');
    }
    await web.row(/late.*Cancelled/).waitFor();
    expect([(await states())['late'], existsSync(lab.paths('late').directory)]).toEqual([undefined, false]);
    await web.illustrate('tasks');
    await web.fill({ Filter: 'create web' });
    await web.row('late').waitFor({ state: 'detached' });
    await web.row(/Create VM.*web.*Succeeded.*token:lab/).waitFor();
  });

  it('snapshots, reverts and clones a VM, and connects the clone', async () => {
    const { click, fill, submit } = web;
    await web.lab.ok('protect', 'web', '--to', 'offsite');
    await web.open('vms/web/snapshots');
    await click('button', 'Take snapshot…');
    await fill({ Name: 'before' });
    await submit('Take snapshot');
    await click('button', 'Revert…');
    await fill({ 'Time to shut down': '0' });
    await submit('Revert');
    await click('button', 'Clone…');
    await fill({ 'Name of the copy': 'twin', 'From': 'before' });
    await submit('Clone');
    await web.sees('network is off');
    await web.look('clone');
    await click('button', 'Connect…');
    await submit('Connect');
    await prints('twin', 'booted-image');
    expect((await web.send('GET /v1/vms/twin/addresses')).body.isDisconnected).toBe(false);
  });

  it('backs up, stops and starts the selected VMs that each action fits', async () => {
    const { click, fill, sees } = web;
    await click('link', 'VMs');
    await web.row('twin').waitFor();
    await fill({ 'Select all': true });
    await web.illustrate('vms');
    for (const [label, count, values] of [['Back up', 1, {}], ['Stop', 2, { 'Time to shut down': '0' }], ['Start', 3, {}]] as const) {
      if (label === 'Start') await expect.poll(() => web.row('Stopped').count(), slow).toBe(3);
      await click('button', `${label}…`);
      await fill(values);
      await click('button', label);
      await sees(`${count} of ${count} done`);
      await click('button', 'Close');
    }
    expect(await states()).toEqual({ mail: 'running', twin: 'running', web: 'running' });
    await click('button', 'Migrate…');
    await click('button', 'Migrate');
    await sees('0 of 3 done, 3 failed');
    await web.look('bulk-failures');
    await click('button', 'Close');
  });

  it('deletes a VM by keyboard, then only what the filter shows, then an image', async () => {
    const { page: { keyboard }, click, fill, press } = web;
    await press('link', 'twin');
    await press('button', 'Delete VM…');
    await web.sees('to confirm');
    await keyboard.type('twin\n');
    await web.sees('2 VMs');
    await fill({ 'Select all': true, 'Filter': 'tier=mail' });
    await click('button', 'Delete…');
    await fill({ 'Type "delete" to confirm': 'delete' });
    await click('button', 'Delete');
    await web.sees('1 of 1 done');
    expect(await states()).toEqual({ web: 'running' });
    await web.open('images');
    await web.row('installer.iso').getByText('Delete…').click();
    await web.submit('Delete');
    expect(readdirSync(images())).not.toContain('installer.iso');
  });
});
