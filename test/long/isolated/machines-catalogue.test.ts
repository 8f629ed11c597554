/** On a cluster from the package: a VM from a catalogue's template, which an assistant then has rebooted. */
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runCommand } from '../../../lab/command.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import { commandIn } from '../../../lab/processes.ts';
import { installationRoot } from '../../../lib/installation.ts';
import { describeWith, missingForLab } from '../../support/lab-needs.ts';
import { testMsMax } from '../../support/machines-demo.ts';

const patiently = { timeout: 240_000, interval: 3_000 };
const add = 'novacron catalogue add shop --from http://127.0.0.1:8000/catalogue.yaml';

describeWith('a catalogue and an assistant', missingForLab(), () => {
  let tier: FastTier;
  const h1 = () => tier.machine(1);
  const type = async (line: string): Promise<string> => {
    const { code, stdout } = await h1().attempt(`cd /media; { ${line}; } 2>&1`);
    console.info(`$ ${line}\n${stdout}[${code}]`);
    return `${stdout}[${code}]`;
  };
  const url = () => `https://${h1().address}:7443`;
  const token = async (words: string) => (await h1().run(`novacron token create ${words}`)).trim();

  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 1 });
    await tier.placeSmallGuest();
    await tier.lab.start({ name: 'images', namespace: h1().namespace, ready: 'none',
      command: ['python3', '-m', 'http.server', '--bind', '127.0.0.1', '--directory', tier.media] });
    await h1().run('novacron init; cp /etc/novacron/api/ca.pem /media');
    writeFileSync(join(tier.media, 'catalogue.yaml'), 'templates: {shop: {url: small.qcow2, checksumList: SHA256SUMS, memory: 192M}}');
  }, testMsMax);
  afterAll(() => tier?.lower(), testMsMax);

  it('stores a template only with the right image, and replaces it only when told', async () => {
    expect(await type('novacron catalogue list')).toMatch(/debian-13 +1 +1 GiB/);
    expect(await type(add)).toMatch(/SHA256SUMS: HTTP status 404[^]*\[2\]$/);
    await h1().run('cd /media; sha256sum small.qcow2 > SHA256SUMS');
    const change = () => appendFileSync(join(tier.media, 'small.qcow2'), Buffer.alloc(1 << 16));
    change();
    expect(await type(add)).toMatch(/its checksum is[^]*Template\/shop: blocked[^]*\[4\]$/);
    expect(await type(`sha256sum small.qcow2 > SHA256SUMS; ${add}`)).toMatch(/2 created, 0 unchanged\n\[0\]$/);
    expect(await type(`${add.replace('add', 'show')} | novacron diff -`)).toBe('2 unchanged\n[0]');
    change();
    expect(await type(`sha256sum small.qcow2 > SHA256SUMS; ${add}`)).toMatch(/add --replace[^]*\[2\]$/);
    expect(await type(`${add} --replace`)).toMatch(/1 created, 1 updated, 0 unchanged\n\[0\]$/);
    expect(await type('novacron drift')).toBe('no drift in 0 applied object(s)\n[0]');
  }, testMsMax);

  it('lets a member boot it', async () => {
    await h1().run('novacron project create team --no-isolation --templates shop');
    await runCommand(commandIn(h1().namespace, ['curl', '-sS', '--fail-with-body', '--noproxy', '*', '--cacert', join(tier.media, 'ca.pem'),
      '--oauth2-bearer', await token('member --role operator --project team'), '--json', '{"name":"web","template":"shop"}', `${url()}/v1/projects/team/vms`]));
    await expect.poll(() => h1().run('novacron vm list'), patiently).toMatch(/web +running/);
  }, testMsMax);

  it('reboots it for an assistant only after an approval', async () => {
    await h1().run(`sed -i '0,/{/s//{"mcp": {"mode": "propose"},/' /etc/novacron/api.json; systemctl restart novacron-api`);
    await expect.poll(() => h1().run('novacron project list'), patiently).toContain('team');
    const before = tier.vmmsOf(h1(), 'web');
    const calls = [['get_vm', { vm: 'web' }], ['propose_reboot_vm', { vm: 'web', grace: '1s', reason: 'It hangs.' }]];
    const { answers: [vm, { id }] } = JSON.parse(await runCommand(commandIn(h1().namespace, ['env', '-i', `SSL_CERT_FILE=${tier.media}/ca.pem`,
      `NOVACRON_TOKEN=${await token('assistant --role viewer')}`, join(installationRoot, '.cache/mcp-client/bin/python'),
      join(import.meta.dirname, '../assistant.py'), `${url()}/mcp`, 'auto', JSON.stringify(calls)]), { timeoutMs: 120_000 }));
    expect(await type(`novacron proposal show ${id}`)).toContain('web is running on h1');
    expect([vm.state, tier.vmmsOf(h1(), 'web')]).toEqual(['running', before]);
    expect(await type(`novacron proposal approve ${id}`)).toMatch(/\[0\]$/);
    await expect.poll(() => h1().run(`novacron proposal show ${id}`), patiently).toContain('succeeded');
    expect(tier.vmmsOf(h1(), 'web').map((pid) => before.includes(pid))).toEqual([false]);
  }, testMsMax);
});
