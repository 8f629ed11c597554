/** After `init` and `join`, the page alone leads to a passed drill. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { mib } from '../../../../contracts/units.ts';
import { scriptPath } from '../../../../lib/installation.ts';
import { freePort } from '../../../../runners/free-port.ts';
import { openBrowser } from '../../../support/browser.ts';
import { JoinedCluster } from '../../../support/joined-cluster.ts';
import { describeWith, missingForLab, missingPrograms } from '../../../support/lab-needs.ts';
import { diskImage } from './boot-images.ts';

/** Leads a port of the browser's loopback to the API on the first host. */
async function forwardApi({ lab }: JoinedCluster): Promise<string> {
  const [socket, address, port] = [{ path: join(lab.directories.runtime, 'api.sock') }, '127.0.0.1', await freePort()];
  await Promise.all([
    { name: 'inside', namespace: lab.host(1).namespace, listen: socket, connect: { address, port: 7_480 } },
    { name: 'outside', namespace: null, listen: { address, port }, connect: socket },
  ].map(({ name, namespace, ...passage }) => lab.start(
    { name, namespace, ready: 'line', command: [process.execPath, scriptPath('lab/port-forward.ts'), JSON.stringify([passage])] })));
  return `http://${address}:${port}`;
}

describeWith('a new cluster', [...missingForLab(), ...missingPrograms('chromium')], () => {
  it('gets a VM, a repository and a passed drill in the page alone', async () => {
    const { page, click, fill, sees, submit, stateIs, ...web } = await openBrowser();
    onTestFinished(({ task }) => web.check(task).finally(web.close));
    const cluster = await JoinedCluster.raise(2);
    onTestFinished(() => cluster.lab.lower());
    const mount = join(cluster.lab.directories.data, 'backups');
    mkdirSync(mount);
    const { stdout } = await cluster.run(1, 'init', ...cluster.flags(1, { api: true }));
    await cluster.json(2, 'join', /novacron-join-\S+/.exec(stdout)?.[0] ?? '', ...cluster.flags(2));
    const { secret } = await cluster.json(1, 'token', 'create', 'ann', '--role', 'admin');

    await page.goto(`${await forwardApi(cluster)}/#token=${secret}`);
    await click('link', 'Repositories');
    await click('button', 'Add repository…');
    await fill({ 'Name': 'backups', 'Location': mount, 'I have saved the key': true });
    expect(await page.locator('dialog input:invalid').count(), 'the key is not saved yet').toBe(1);
    await click('link', 'Download the key');
    await click('button', 'Add repository');
    await click('link', 'protect VMs');
    await web.control('link', 'Create VM').first().click();
    await click('button', 'Upload…');
    await page.getByLabel('ISO or disk image').setInputFiles({ name: 'web.raw', mimeType: 'application/octet-stream', buffer: diskImage(mib, 'login:') });
    await fill({ 'Store on': 'h1' });
    await submit('Upload');
    await web.control('option', 'web.raw').waitFor({ state: 'attached' });
    await fill({ Name: 'web', Memory: '64M' });
    await click('button', 'Create VM');
    await stateIs('Running');
    await click('link', 'Logs');
    await sees('login:');
    await page.goBack();
    await click('link', 'Backups');
    await click('button', 'Protect…');
    await fill({ Repository: 'backups' });
    await submit('Protect');
    await click('button', 'Run drill…');
    await submit('Run drill');
    await stateIs('Passed');
    await sees('✓ console shows "login:"');
    expect(await cluster.json(1, 'drill', 'web')).toMatchObject({ state: 'passed' });
  });
});
