/**
 * The guide on `apply`, with a user's mistakes, on clusters from the package: h1 with the edge host
 * h3, and h2 as a cluster of its own. Each case builds on those before it.
 */
import { hash } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runCommand } from '../../lab/command.ts';
import { FastTier } from '../../lab/machines/fast-tier.ts';
import { installationRoot } from '../../lib/installation.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { testMsMax } from '../support/machines-demo.ts';

const patiently = { timeout: 240_000, interval: 3_000 };
const read = (path: string): string => readFileSync(join(installationRoot, path), 'utf8');
const [web = '', , till = ''] = [...read('docs/guides/apply.md').matchAll(/```yaml\n([^`]+)/g)].map(([, text]) => text!.replace('2GiB', '192MiB'));
const settings = `- {kind: Template, name: small, memory: 128M, image: debian.qcow2}
- {kind: Project, name: shop, isolation: false, quota: {vmCount: 1}, templates: [small]}
- {kind: DnsZone, name: example.net, hook: hosted}
- &idle {kind: VM, name: idle, project: shop, memory: 64M, disks: [{size: 8M}], nics: [], state: stopped,
    guestAgent: true, health: {checks: [{agent: true}], runbook: [reset]}}
`;

describeWith('the cluster as files', [...missingForLab(), ...missingPrograms('prometheus')], () => {
  let tier: FastTier;
  const write = (name: string, text: string): void => writeFileSync(join(tier.media, name), text);
  const type = async (line: string, machine = 1): Promise<string> => {
    const { code, stdout } = await tier.machine(machine).attempt(`cd /media; { ${line}; } 2>&1`);
    console.info(`h${machine}$ ${line}\n${stdout}[${code}]`);
    return `${stdout}[${code}]`;
  };
  const vmms = (machine: number, vm = 'web'): number[] => tier.vmmsOf(tier.machine(machine), vm);
  const writeImage = (checksum: string): void =>
    write('site/image.yaml', `{kind: Image, name: debian.qcow2, url: "http://127.0.0.1:8000/small.qcow2", checksum: "${checksum}"}`);

  beforeAll(async () => {
    await runCommand([process.execPath, join(installationRoot, 'web/build.mjs')]);
    tier = await FastTier.raise({ machineCount: 3, shared: ['/mnt/backups'] });
    await tier.placeSmallGuest();
    mkdirSync(join(tier.media, 'site'));
    await Promise.all([1, 2].map(async (number) => {
      await tier.lab.start({ name: `images-${number}`, namespace: tier.machine(number).namespace, ready: 'none',
        command: ['python3', '-m', 'http.server', '--bind', '127.0.0.1', '--directory', tier.media] });
      await tier.machine(number).run(`novacron init; novacron repository add backups /mnt/backups/${number} --key-file /media/key${number}`);
    }));
  }, testMsMax);
  afterAll(() => tier?.lower(), testMsMax);

  it('can be repeated after a bad file, a wrong checksum, a killed API server and a full quota', async () => {
    write('site/web.yaml', web.replace('1min', 'soon').replace('labels', 'lables'));
    write('site/settings.yaml', settings);
    writeImage('a'.repeat(64));
    expect(await type('novacron apply site/')).toMatch(/site\/web.yaml:11: protection.rpo[^]*\[2\]$/);
    write('site/web.yaml', web);
    expect(await type('novacron apply site/')).toMatch(/its checksum is[^]*VM\/web: blocked[^]*\[4\]$/);
    writeImage(hash('sha256', readFileSync(join(tier.media, 'small.qcow2'))));
    expect(await type('novacron apply site/ & until [ -e /var/lib/novacron/vms/web ] || ! kill -0 $!; do sleep 0.05; done; '
      + 'systemctl kill -s KILL novacron-api; wait $!')).toMatch(/\[6\]$/);
    await expect.poll(() => tier.machine(1).run('novacron project list'), patiently).toContain('shop');
    expect(await type('novacron apply site/')).toMatch(/\[0\]$/);
    write('more.yaml', `${settings}- {<<: *idle, name: second}`);
    expect(await type('novacron apply more.yaml')).toMatch(/VM\/second: failed.*project\/[^]*\[4\]$/);
    expect(await type('novacron apply site/ --set berlin')).toBe('8 unchanged\n[0]');
    expect(vmms(1)).toHaveLength(1);
  }, testMsMax);

  it('exports what makes an empty cluster equal, and prunes it again', async () => {
    // Both clusters are on one segment, where the copy would have the same MAC address.
    expect(await type('novacron vm stop web --grace 0; novacron export one/; cat one/*; novacron vm start web')).toMatch(/\[0\]$/);
    expect(await type('novacron apply one/ --set copy && novacron export two/ && diff -r one two && novacron diff one/', 2)).toMatch(/\n\d+ unchanged\n\[0\]$/);
    expect(await type('novacron apply one/images.yaml --set copy --prune', 2)).toMatch(/deletes the disk[^]*--yes.*\n\[2\]$/);
    expect(await type('novacron apply one/images.yaml --set copy --prune --yes', 2)).toMatch(/VM\/web: deleted[^]*\[0\]$/);
    expect(await tier.machine(2).novacron('vm list')).toMatchObject({ vms: [] });
  }, testMsMax);

  it('shows a manual edit in the diff and the alert, and restarts only when told', async () => {
    await type('novacron vm edit web memory=256M --restart --grace 0');
    const before = vmms(1);
    expect(await type('novacron diff site/')).toMatch(/memory: 256MiB -> 192MiB, changed by certificate:\S+ \(vm edit[^]*\[9\]$/);
    expect(await type('novacron drift')).toMatch(/VM\/web +berlin +memory/);
    expect(await type('novacron apply site/')).toMatch(/held for --restart[^]*\[4\]$/);
    expect(vmms(1)).toEqual(before);
    // The server compares as it starts, and then every ten minutes.
    await type('systemctl restart novacron-api');
    // The shipped files, without their waits.
    for (const name of ['prometheus', 'alerts', 'slo']) write(`${name}.yaml`, read(`infra/monitoring/${name}.yaml`).replaceAll('for: 30m', 'for: 1s'));
    const { namespace } = tier.machine(1);
    const prometheus = await tier.lab.start({ name: 'prometheus', namespace, ready: 'none', command: ['prometheus',
      `--config.file=${tier.media}/prometheus.yaml`, '--web.listen-address=127.0.0.1:9090', `--storage.tsdb.path=${tier.media}/tsdb`] });
    const alerts = async () => JSON.parse(await runCommand(['ip', 'netns', 'exec', namespace, 'curl', '-s', '--noproxy', '*', 'http://127.0.0.1:9090/api/v1/alerts']))
      .data.alerts.filter(({ labels }: any) => labels.alertname === 'NovaCronDrift');
    await expect.poll(alerts, patiently).toMatchObject([{ state: 'firing', labels: { object: 'web', field: 'memory', actor: expect.stringMatching(/^certificate:/) } }]);
    console.info(JSON.stringify(await alerts()));
    expect(await type('novacron apply site/ --restart')).toMatch(/1 updated, 7 unchanged\n\[0\]$/);
    await expect.poll(alerts, patiently).toEqual([]);
    await prometheus.stop();
  }, testMsMax);

  it('prepares a recovery site, and never makes a second copy at either', async () => {
    await type('novacron repository remove backups --yes; novacron repository add backups /mnt/backups/1 --key-file key1', 2);
    write('site/web.yaml', web.replace('labels:', 'state: running\nlabels:'));
    expect(await type('novacron apply site/', 2)).toMatch(/VM\/web: elsewhere[^]*VM\/idle: blocked[^]*\[4\]$/);
    expect(await type('novacron apply site/ --role recovery', 2)).toMatch(/3 elsewhere, 5 unchanged\n\[0\]$/);
    expect(vmms(2)).toEqual([]);
    write('plan.yaml', '{name: shop, repository: backups, vms: [{name: web}]}');
    expect(await type('novacron handover plan.yaml')).toMatch(/\[0\]$/);
    expect(await type('novacron recover plan.yaml', 2)).toMatch(/\[0\]$/);
    expect(await type('novacron apply site/', 2)).toMatch(/Schedule\/nightly: created[^]*\[0\]$/);
    expect(await type('novacron apply site/ --restart')).toMatch(/VM\/web: elsewhere[^]*\[0\]$/);
    expect(await type('novacron vm delete web --yes; novacron apply site/ --role primary')).toMatch(/VM\/web: elsewhere: backups has its points/);
    expect([vmms(1).length, vmms(2).length]).toEqual([0, 1]);
  }, testMsMax);

  it('gives a VM to an edge host that is offline', async () => {
    const { token } = await tier.machine(1).novacron<{ token: string }>('join-token --edge');
    await tier.machine(3).run('novacron join -', token);
    await tier.machine(3).cutPower();
    write('till.yaml', till);
    expect(await type('novacron apply till.yaml')).toContain('no edge host has that label');
    await type('novacron host label h3 kind=shop; novacron host label h1 kind=shop');
    await expect.poll(() => tier.machine(1).run('novacron edge list'), patiently).toContain('absent');
    expect(await type('novacron apply till.yaml && novacron apply till.yaml')).toMatch(/1 waiting, 0 unchanged\n\[0\]$/);
    await tier.machine(3).boot();
    await expect.poll(() => tier.machine(1).run('novacron diff /media/till.yaml'), patiently).toMatch(/^1 unchanged/);
    expect(vmms(3, 'till-h3')).toHaveLength(1);
  }, testMsMax);
});
