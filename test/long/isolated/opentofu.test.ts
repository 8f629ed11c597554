/** The provider under real OpenTofu. The cases build on one another, from the state of release 0.2.0. */
import { copyFileSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { installationRoot } from '../../../lib/installation.ts';
import { startHttpsApi, type HttpsApi } from '../../support/https-api.ts';
import { attempt, succeed, tool } from '../../support/integration-tools.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { unpackRelease } from '../../support/released-source.ts';
import { RestoreStage } from '../../support/restore-stage.ts';

const source = 'novacron.internal/novacron/novacron';

describeInLab('the OpenTofu provider', () => {
  let lab: RestoreStage;
  let send: HttpsApi['send'];
  let byHand: HttpsApi['perform'];
  let options: { cwd: string; env: Record<string, string> };
  let spec: Record<string, unknown>;
  /** By type, without `novacron_`. Each is named `it`. */
  const resources: Record<string, Record<string, unknown>> = {};

  function tofu(words: string) {
    writeFileSync(join(options.cwd, 'main.tf.json'), JSON.stringify({
      terraform: { required_providers: { novacron: { source } } },
      resource: Object.entries(resources).map(([type, one]) => ({ [`novacron_${type}`]:
        { it: type === 'vm' ? { spec: JSON.stringify(spec), grace: '0s', ...one } : one } })),
    }));
    return attempt([tool('tofu'), ...words.split(' ')], options);
  }
  async function ok(words: string, exitCode = 0): Promise<string> {
    const { code, stdout, stderr } = await tofu(words);
    expect(code, `tofu ${words}: ${stdout}${stderr}`).toBe(exitCode);
    return (stdout + stderr).replaceAll(/\s+/g, ' ');
  }
  const plan = (exitCode: 0 | 1 | 2) => ok('plan -no-color -detailed-exitcode -out=plan', exitCode);
  const apply = (exitCode = 0) => ok('apply -no-color -auto-approve', exitCode);
  const converge = () => apply().then(() => plan(0));
  const edit = (changes: object) => byHand('PATCH /v1/vms/web', { changes, restart: true, grace: '0s' });
  const web = async () => (await send('GET /v1/vms/web')).body;

  beforeAll(async () => {
    lab = await RestoreStage.raise(2);
    const api = await startHttpsApi(lab.stage);
    [send, byHand] = [api.send, api.perform];
    const { body } = await send('POST /v1/tokens', { name: 'tofu', role: 'operator' });
    options = { cwd: lab.file('tofu'), env: {
      TF_CLI_CONFIG_FILE: lab.file('tofurc', ''), NOVACRON_API_URL: api.url, SSL_CERT_FILE: api.caPath, NOVACRON_API_TOKEN: body.secret } };
    mkdirSync(options.cwd);
    spec = {
      memory: '192M', cpuModel: 'qemu64', machineType: 'i440fx', rng: true, nics: [], labels: { tier: 'web' },
      disks: [{ size: '4M', limits: { iops: 100 } }], boot: lab.stage.spec({ name: 'web', octet: 11 }).boot,
    };
  }, 900_000);
  afterAll(() => lab?.lower());

  it('takes over the state of release 0.2.0, and sees an edit that it missed', async () => {
    const release = unpackRelease('deeae5f1');
    copyFileSync(join(installationRoot, 'sdk/go/generated.go'), join(release, 'sdk/go/generated.go'));
    await succeed(['go', 'build', '-trimpath', '-gcflags=all=-dwarf=false', '-o',
      lab.file(`released/${source}/0.2.0/linux_amd64/terraform-provider-novacron`)], { cwd: join(release, 'infra/opentofu') })
      .finally(() => rmSync(release, { recursive: true }));
    resources['vm'] = { name: 'web' };
    await ok(`init -plugin-dir=${lab.file('released')}`);
    await apply();
    await edit({ 'disks.disk0.limits.iops': 300 });
    await plan(0);
    await ok(`init -upgrade -plugin-dir=${installationRoot}build/opentofu`);
    expect(await plan(2)).toMatch(/iops = 300 -> 100.* 0 to add, 1 to change, 0 to destroy/);
    await edit({ 'disks.disk0.limits.iops': 100 });
    await plan(0);
  });

  it('undoes manual edits in place, and restarts only if allowed', async () => {
    await edit({ memory: '256M', rng: null });
    await byHand('PATCH /v1/vms/web/labels', { set: { tier: 'db', owner: 'ann' } });
    expect(await plan(2)).toMatch(/tier = "db" -> "web".*memory = "256MiB" -> "192M".*\+ rng = true/);
    expect(await apply(1)).toContain('allow_restart');
    resources['vm']!['allow_restart'] = true;
    await converge();
    expect(await web()).toMatchObject(
      { state: 'running', memoryBytes: 192 << 20, labels: { tier: 'web', owner: 'ann' }, spec: { rng: true } });
  });

  it('keeps a disk that was added or grown by hand', async () => {
    await edit({ 'disks.data.size': '2M' });
    expect(await plan(0)).toContain('disks.data: no edit removes them');
    expect(await ok('plan -no-color -destroy')).toMatch(/deletes the disks of web .*disk0, data/);
    await edit({ 'disks.disk0.size': '8M' });
    expect(await plan(2)).toMatch(/"8MiB" -> "4M".* 0 to destroy/);
    expect(await apply(1)).toContain('would shrink');
    const disks = [{ size: '8M' }, { name: 'data', size: '2M' }];
    spec['disks'] = disks;
    expect(await converge()).not.toContain('Warning');
    spec['disks'] = disks.slice(0, 1);
    expect(await apply(1)).toContain('would lose its data');
    spec['disks'] = [disks[0], { name: 'data', size: '3M' }];
    await converge();
    expect((await web()).spec.disks).toMatchObject([{ sizeBytes: 8 << 20 }, { sizeBytes: 3 << 20 }]);
  });

  it('creates a protection, a schedule and a project', async () => {
    options.env['NOVACRON_API_TOKEN'] = (await send('POST /v1/tokens', { name: 'all', role: 'admin' })).body.secret;
    resources['protection'] = { vm: '${novacron_vm.it.name}', repository: 'offsite', rpo: '60s' };
    resources['schedule'] = { name: 'nightly', action: 'backup', cron: '0 4 * * *', time_zone: 'Europe/Berlin',
      arguments: '${jsonencode({ vm = novacron_protection.it.vm })}' };
    resources['project'] = { name: 'shop', max_vms: 3, max_memory_bytes: 2 ** 36, ranges: ['192.0.2.64/26'] };
    await converge();
    expect(await web()).toMatchObject({ repository: 'offsite', protection: { rpoMs: 60_000 } });
    expect((await send('GET /v1/schedules/nightly')).body).toMatchObject({ summary: 'back up web', when: '0 4 * * * (Europe/Berlin)' });
    expect((await send('GET /v1/projects')).body.items).toMatchObject([{ quota: { vmCount: 3, memoryBytes: 2 ** 36 } }]);
  });

  it('undoes manual edits and deletions of those', async () => {
    await byHand('POST /v1/vms/web/protect', { rpo: '2h', excludeDisk: ['data'] });
    await byHand('POST /v1/schedules/nightly/pause');
    await byHand('PATCH /v1/projects/shop/network', { isolation: 'off' });
    await byHand('PUT /v1/projects/shop', { quota: { vmCount: 9 } });
    expect(await plan(2)).toMatch(
      /isolation = false.*max_vms = 9 -> 3.*excluded_disks.*rpo = "2h" -> "60s".*paused = true.* 3 to change, 0 to destroy/);
    await converge();
    expect((await web()).protection).toEqual({ rpoMs: 60_000, fencing: 'manual', group: null, applicationConsistentEveryMs: 3_600_000 });
    expect((await send('GET /v1/schedules/nightly')).body.paused).toBe(false);
    expect((await send('GET /v1/firewall')).body.projects).toMatchObject([{ isolation: true }]);
    await byHand('POST /v1/vms/web/unprotect');
    await byHand('DELETE /v1/projects/shop');
    await byHand('DELETE /v1/schedules/nightly');
    await byHand('POST /v1/scheduled/check', { name: 'nightly', every: '300d' });
    expect(await plan(2)).toMatch(/"check" -> "backup".* 3 to add, 0 to change, 1 to destroy/);
    await converge();
  });

  it('imports them, and overwrites none that exists', async () => {
    await ok('state rm novacron_protection.it novacron_schedule.it novacron_project.it');
    expect(await apply(1)).toContain('it exists already');
    for (const [type, id] of [['protection', 'web'], ['schedule', 'nightly'], ['project', 'shop']]) {
      await ok(`import novacron_${type}.it ${id}`);
    }
    resources['protection']!['rpo'] = '1min';
    await plan(0);
  });

  it('schedules other actions, and deletes all three without the VM', async () => {
    resources['schedule']!['cron'] = 'at four';
    expect(await apply(1)).toContain('five fields');
    expect((await send('GET /v1/schedules/nightly')).body.when).toBe('0 4 * * * (Europe/Berlin)');
    resources['schedule'] = { name: 'nightly', action: 'rebalanse', every: '48h', paused: true };
    expect(await apply(1)).toContain('there is no action "rebalanse"');
    resources['schedule']['action'] = 'rebalance';
    await converge();
    for (const type of ['protection', 'schedule', 'project']) delete resources[type];
    await converge();
    expect(await web()).toMatchObject({ state: 'running' });
    expect(await web()).not.toHaveProperty('repository');
    expect((await send('GET /v1/schedules/nightly')).status).toBe(404);
    expect((await send('GET /v1/projects')).body.items).toEqual([]);
  });

  it('deletes its own VM, but not another of the same name', async () => {
    const ofVm = { vm_created_at_ms: '${novacron_vm.it.created_at_ms}' };
    resources['protection'] = { ...ofVm, vm: 'web', repository: 'offsite' };
    resources['schedule'] = { ...ofVm, name: 'daily', action: 'backup', every: '1d', paused: true, arguments: '{"vm": "web"}' };
    await converge();
    await ok('plan -destroy -out=earlier');
    await byHand('POST /v1/vms/web/stop', { grace: '0s' });
    await byHand('DELETE /v1/vms/web');
    expect(await plan(2)).toMatch(/novacron_schedule.it must be replaced.* 3 to add/);
    await byHand('POST /v1/vms', { spec: { ...spec, name: 'web' }, start: false });
    expect(await ok('plan -no-color -destroy', 1)).toContain('another VM now has its name');
    expect(await ok('apply -no-color earlier', 1)).toContain('another VM now has its name');
    expect(await apply(1)).toMatch(/Another VM is named web.*Cannot create the protection of web/);
    expect(await web()).not.toHaveProperty('repository');
    for (const type of ['protection', 'schedule']) delete resources[type];
    await ok('state rm novacron_vm.it');
    await ok('import novacron_vm.it web');
    await converge();
    resources['vm']!['name'] = 'shop';
    expect(await plan(2)).toContain('deletes the disks of web');
    await converge();
    await ok('destroy -auto-approve');
    for (const vm of ['web', 'shop']) expect((await send(`GET /v1/vms/${vm}`)).status).toBe(404);
  });

  it('migrates an imported VM when host changes, and follows others while it is unset', async () => {
    const guest = await lab.stage.guest({ name: 'db', octet: 10 });
    const [before, target] = [await guest.begin(), await guest.otherHost()];
    [spec, resources['vm']] = [{}, { name: 'db', host: 'h9' }];
    await ok('import novacron_vm.it db');
    expect(await apply(1)).toContain('host/unknown');
    resources['vm']['host'] = target.name;
    expect(await converge()).toContain('Manual edits of db are not seen');
    await guest.expectAt(target, before, 1);
    await guest.moveAndExpect();
    await plan(2);
    delete resources['vm']['host'];
    await plan(0);
  });
});
