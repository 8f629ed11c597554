/** A cluster whose authority's key is in SoftHSM, and whose cluster key a real Vault wraps. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { runCommand } from '../../lab/command.ts';
import { commandIn } from '../../lab/processes.ts';
import { installed } from '../../lab/stores/installed.ts';
import { retryOnError } from '../../lib/poll.ts';
import { JoinedCluster } from '../support/joined-cluster.ts';
import { describeInLab } from '../support/lab-needs.ts';

const [pin, modulePath, vaultUrl] = ['pin-5f1c9e', '/usr/lib/softhsm/libsofthsm2.so', 'https://127.0.0.1:8200'];

describeInLab('keys that are kept elsewhere', () => {
  let cluster: JoinedCluster;
  let vaultProgram: string;
  const at = (name: string): string => join(cluster.lab.directories.data, name);
  const file = (name: string, text: string): string => (writeFileSync(at(name), text), at(name));
  const here = (): string[] => ['--dir', cluster.dir(1)];
  const keyPath = (): string => join(cluster.dir(1), 'etc/cluster.key');
  const vaultSettings = (): string[] => ['env', `HOME=${at('vault')}`, 'CHECKPOINT_DISABLE=1', 'VAULT_DEV_ROOT_TOKEN_ID=test',
    'VAULT_TOKEN=test', `VAULT_ADDR=${vaultUrl}`];
  const vault = (...words: string[]) => runCommand(commandIn(cluster.lab.host(1).namespace,
    [...vaultSettings(), `VAULT_CACERT=${at('vault/vault-ca.pem')}`, vaultProgram, ...words]));
  const authority = (...words: string[]) => cluster.json(1, 'cert', 'authority', ...words);
  const backUpTo = (name: string) => cluster.json(1, 'cluster', 'backup', ...here(), '--to', at(name));

  beforeAll(async () => {
    vaultProgram = join(await installed('vault'), 'bin/vault');
    cluster = await JoinedCluster.raise(1);
    for (const name of ['tokens', 'vault']) mkdirSync(at(name));
    vi.stubEnv('SOFTHSM2_CONF', file('softhsm2.conf', `directories.tokendir = ${at('tokens')}\n`));
    await runCommand(['softhsm2-util', '--init-token', '--free', '--label', 'vms', '--pin', pin, '--so-pin', 'officer']);
    await cluster.lab.start({ name: 'vault', namespace: cluster.lab.host(1).namespace, ready: 'none', command: [...vaultSettings(),
      vaultProgram, 'server', '-dev-tls', `-dev-tls-cert-dir=${at('vault')}`, '-dev-listen-address=127.0.0.1:8200', '-dev-no-store-token'] });
    await cluster.json(1, 'init', ...cluster.flags(1, { api: true }), '--certificate-life', '5m');
  });
  afterAll(async () => {
    vi.unstubAllEnvs();
    await cluster.lab.lower();
  });

  it("moves the authority's key into a token, and signs and revokes with it", async () => {
    const token = ['--pkcs11-module', modulePath, '--pkcs11-token', 'vms', '--pin-file'];
    await backUpTo('first-root');
    const wrong = await cluster.run(1, 'cert', 'authority', 'rotate', ...token, file('pin', 'wrong\n'));
    expect(wrong.stderr).toContain('does not hold its PIN');
    const begun = await cluster.run(1, 'cert', 'authority', 'rotate', ...token, file('pin', `${pin}\n`));
    expect(begun.stdout, begun.stderr).toContain('key in the PKCS#11 token vms');
    await authority('switch', '--wait', '2m');
    expect(await authority('retire', '--wait', '2m')).toMatchObject({ phase: 'settled', roots: [{ pkcs11: { token: 'vms' } }] });
    const dir = join(cluster.dir(1), 'authority');
    const keys = readdirSync(dir).filter((name) => name.startsWith('ca-key')).map((name) => readFileSync(join(dir, name), 'utf8'));
    expect(keys).toEqual([expect.not.stringMatching(`PRIVATE KEY|${pin}`)]);
    await cluster.json(1, 'cert', 'issue', 'operator/ada', '--out', at('ada'));
    expect(await cluster.json(1, 'cert', 'revoke', 'operator/ada')).toMatchObject({ isPublished: true });
    expect(cluster.logs(1)).not.toContain(pin);
  });

  it('wraps and rotates the cluster key, and restores a backup from before that and before a switch of roots', async () => {
    const followed = () => expect.poll(() => authority('show'), { timeout: 120_000, interval: 5_000 }).toMatchObject({ waitingFor: [] });
    await authority('rotate');
    await followed();
    await backUpTo('behind');
    await authority('switch');
    await retryOnError(() => vault('secrets', 'enable', 'transit'), { timeoutMs: 60_000, intervalMs: 1_000 });
    await vault('write', '-f', 'transit/keys/vms');
    await vault('policy', 'write', 'vms', file('policy.hcl',
      ['encrypt', 'decrypt'].map((action) => `path "transit/${action}/vms" { capabilities = ["update"] }\n`).join('')));
    const token = await vault('token', 'create', '-policy=vms', '-field=token');
    const plain = readFileSync(keyPath(), 'utf8');
    const wrap = ['cluster', 'key', 'wrap', ...here(), '--vault', vaultUrl, '--vault-key', 'vms', '--ca-file', at('vault/vault-ca.pem'), '--token-file'];
    expect((await cluster.run(1, ...wrap, file('token', 'expired'))).stderr).toContain('status 403');
    expect(readFileSync(keyPath(), 'utf8')).toBe(plain);
    await cluster.json(1, ...wrap, file('token', `${token}\n`));
    await vault('write', '-f', 'transit/keys/vms/rotate');
    await cluster.json(1, 'cluster', 'key', 'rotate', ...here());
    const wrapped = readFileSync(keyPath(), 'utf8');
    expect(JSON.parse(wrapped)).toMatchObject({ wrapped: expect.stringMatching(/^vault:v2:/), keyIds: { length: 2 } });
    expect(wrapped).not.toContain(plain.trim());

    await followed();
    await cluster.json(1, 'services', 'stop', ...here());
    const restore = ['init', '--key-file', file('copy.key', wrapped), ...cluster.flags(1, { api: true }), '--restore'];
    expect((await cluster.run(1, ...restore, at('first-root'))).stderr).toContain('different roots');
    await cluster.json(1, ...restore, at('behind'));
    expect((await cluster.run(1, 'cert', 'authority', 'rotate', '--replace')).stderr).toMatch(/could lock hosts out.*restored from a backup/s);
    await authority('switch', '--wait', '1m');
    console.info((await cluster.run(1, 'cert', 'authority', 'show')).stdout);
    await authority('retire', '--wait', '1m');
    expect(readFileSync(keyPath(), 'utf8')).toBe(wrapped);
    const { path } = await cluster.json(1, 'cluster', 'backup', ...here());
    expect(readFileSync(path, 'latin1')).toMatch(new RegExp(`^novacron-backup 1 ${JSON.parse(wrapped).keyIds[0]} `));
    await vault('operator', 'seal');
    expect((await cluster.run(1, 'cluster', 'backup', ...here())).stderr).toContain('Vault is sealed');
  });
});
