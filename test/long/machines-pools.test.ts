/** The guide on pools on a cluster from the package, with a user's mistakes. Each case builds on those before it. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { scheduleUrl } from '../../client/temporal/workflow-url.ts';
import { poolScheduleId } from '../../contracts/pools/reconciliation.ts';
import { FastTier } from '../../lab/machines/fast-tier.ts';
import { openOutsideBrowser, signIn } from '../../lab/machines/temporal-ui.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';

const testMsMax = 1_500_000;

describeWith('pools on an installed cluster', [...missingForLab(), ...missingPrograms('chromium')], () => {
  let tier: FastTier;
  let init: Record<'webUrl' | 'caPath' | 'tokenCommand', string>;
  const type = async (line: string): Promise<string> => {
    const { code, stdout, stderr } = await tier.machine(1).attempt(line);
    console.info(`$ ${line}\n${stderr}${stdout}[${code}]`);
    return `${stderr}${stdout}[${code}]`;
  };

  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 1 });
    init = await tier.machine(1).novacron('init');
    await tier.machine(1).run(`cp ${await tier.placeSmallGuest()} /var/lib/novacron/images/web-1.0.qcow2`);
    await tier.machine(1).run('cat >web.yaml', 'memory: 192MiB\nimage: /var/lib/novacron/images/web-0.1.qcow2\n');
  }, testMsMax);
  afterAll(() => tier?.lower(), testMsMax);

  it('says what is wrong, until the pool runs', async () => {
    const create = 'novacron pool create web --template web --min 2 --max 10';
    expect(await type(`${create} --cpu 60%`)).toContain('no template is named web');
    await type('novacron template set web web.yaml');
    expect(await type(create)).toMatch(/needs a load[^]*\[2\]$/);
    expect(await type(`${create} --cpu 0.6`)).toMatch(/--cpu[^]*\[2\]$/);
    expect(await type(`${create} --cpu 60% --addresses 198.18.1.0/24`)).toMatch(/192\.0\.2\.10-[^]*\[2\]$/);
    expect(await type(`${create} --cpu 60%`)).toMatch(/no health checks[^]*\[0\]$/);
    expect(await type('novacron pool show wbe')).toContain('pool list');
    expect(await type('novacron pool show web --wait')).toMatch(/web-0\.1[^]*\[9\]$/);
    expect(await type('novacron status')).toMatch(/STUCK POOL[^]*\[9\]$/);
    await type('sed -i s/0.1/1.0/ web.yaml; novacron template set web web.yaml');
    expect(await type('novacron pool show web --wait')).toMatch(/web +steady +2[^]*\[0\]$/);
  }, testMsMax);

  it('shows its run in Temporal, and measures its members', async () => {
    const { browser, page } = await openOutsideBrowser(tier.lab, await tier.machine(1).run(`cat ${init.caPath}`));
    onTestFinished(() => browser.close());
    await page.goto(init.webUrl);
    await signIn(page, (await tier.machine(1).run(init.tokenCommand)).trim());
    await expect.poll(() => type('novacron pool list'), { timeout: 300_000, interval: 20_000 }).toMatch(/% \(target/);
    const { temporal } = JSON.parse(await tier.machine(1).run('cat /etc/novacron/operator.json'));
    await page.goto(scheduleUrl({ ...temporal, name: poolScheduleId('web') }));
    await page.getByRole('link', { name: /^pool\/web/ }).first().click();
    await page.getByTestId('input-and-result').getByText('"web"').waitFor();
    const folder = process.env['NOVACRON_SCREENSHOTS'];
    await page.setViewportSize({ width: 1400, height: 2000 });
    if (folder) await page.screenshot({ path: join(folder, 'pool-temporal.png') });
  }, testMsMax);

  it('deletes it only when that is confirmed', async () => {
    expect(await type('novacron pool delete web')).toMatch(/--yes[^]*\[2\]$/);
    expect(await type('novacron pool delete web --yes && novacron pool show web --wait')).toContain('deleted web');
    expect(await type('novacron vm list')).not.toContain('web-');
  }, testMsMax);
});
