/** Runs the programs that infra/bootstrap/integrations.mjs installs, and a real kube-apiserver. */
import { execFile } from 'node:child_process';
import type { ExecFileOptions } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { Lab } from '../../lab/lab.ts';
import { cacheDirectory, installationRoot } from '../../lib/installation.ts';
import { retryOnError } from '../../lib/poll.ts';
import { freePort } from '../../runners/free-port.ts';
import type { CommandOutput } from './joined-cluster.ts';

export const tool = (folder: string, program = folder): string =>
  join(cacheDirectory, 'sdk', folder, 'bin', program);

interface Options {
  readonly cwd?: string;
  readonly env?: ExecFileOptions['env'];
  readonly input?: string;
  readonly onOutput?: () => void;
}

export const attempt = (
  [program = '', ...args]: readonly string[], { cwd, env, input, onOutput }: Options = {},
): Promise<CommandOutput> => new Promise((resolve) => {
  const child = execFile(program, args,
    { cwd: cwd ?? installationRoot, env: { ...process.env, ...env }, timeout: 400_000 },
    (error, stdout, stderr) => resolve(
      { code: error === null ? 0 : Number(error.code) || 1, stdout, stderr: stderr || (error?.message ?? '') }));
  child.stdin?.end(input);
  if (onOutput) child.stdout?.once('data', onOutput);
});

/** The stdout of a command that must succeed. */
export async function succeed(command: readonly string[], options?: Options): Promise<string> {
  const { code, stdout, stderr } = await attempt(command, options);
  expect(code, `${command.join(' ')}: ${stdout}${stderr}`).toBe(0);
  return stdout;
}

/** Starts etcd and kube-apiserver on loopback. No pod runs. */
export async function startKubernetes(lab: Lab) {
  const dir = join(lab.directories.data, 'kubernetes');
  const file = (name: string, text: string): string => {
    writeFileSync(join(dir, name), text, { mode: 0o600 });
    return join(dir, name);
  };
  mkdirSync(dir);
  const [etcd, peer, port] =
    [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`, await freePort()];
  const key = file('accounts.pem', generateKeyPairSync('ec', { namedCurve: 'P-256' })
    .privateKey.export({ type: 'sec1', format: 'pem' }).toString());
  const [url, caPath] = [`https://127.0.0.1:${port}`, join(dir, 'apiserver.crt')];
  const start = (name: string, ...args: string[]) =>
    lab.start({ name, namespace: null, ready: 'none', command: [tool('tofu', name), ...args] });
  await start('etcd', `--data-dir=${dir}/etcd`, `--listen-client-urls=${etcd}`,
    `--advertise-client-urls=${etcd}`, `--listen-peer-urls=${peer}`);
  await start('kube-apiserver', `--etcd-servers=${etcd}`, `--cert-dir=${dir}`, `--secure-port=${port}`,
    '--bind-address=127.0.0.1', '--advertise-address=127.0.0.1', '--endpoint-reconciler-type=none',
    '--service-cluster-ip-range=198.19.0.0/24', '--authorization-mode=RBAC',
    `--token-auth-file=${file('tokens.csv', 'test,admin,admin,system:masters\n')}`,
    `--service-account-issuer=${url}`, `--service-account-key-file=${key}`,
    `--service-account-signing-key-file=${key}`);
  const env = { HOME: dir, KUBECONFIG: file('config.json', JSON.stringify({
    'apiVersion': 'v1', 'kind': 'Config', 'current-context': 'lab',
    'clusters': [{ name: 'lab', cluster: { 'server': url, 'certificate-authority': caPath } }],
    'users': [{ name: 'lab', user: { token: 'test' } }],
    'contexts': [{ name: 'lab', context: { cluster: 'lab', user: 'lab', namespace: 'vms' } }],
  })) };
  const kubectl = (words: string, input = ''): Promise<string> =>
    succeed([tool('tofu', 'kubectl'), ...words.split(' ')], { env, input });
  const helm = (words: string): Promise<string> => succeed([tool('helm'), ...words.split(' ')], { env });
  await retryOnError(() => kubectl('get --raw /readyz'), { timeoutMs: 120_000, intervalMs: 2_000 });
  await kubectl('create namespace vms');
  return { url, caPath, file, kubectl, helm };
}
