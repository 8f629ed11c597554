/**
 * The Ansible role sets up two hosts from the packaged tree. The chart's control worker and API
 * server then run from the image, each in a chroot with its pod's user, files and arguments.
 */
import { chmodSync, chownSync, globSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parseAllDocuments } from 'yaml';
import { certificateToken } from '../../../client/api/api-caller.ts';
import { materialOf } from '../../../infra/cluster/config-files.ts';
import { layoutOf } from '../../../infra/cluster/machine.ts';
import { buildImage } from '../../../infra/package/image.ts';
import { stageTree } from '../../../infra/package/tree.ts';
import { imageDirectory } from '../../../lab/compose.ts';
import { placeGuestImage } from '../../../lab/guest-image.ts';
import { commandIn, labVariable, processesNaming } from '../../../lab/processes.ts';
import { cacheDirectory, installationRoot } from '../../../lib/installation.ts';
import { issueCertificate } from '../../../lib/pki/certificates.ts';
import { attempt, succeed, tool } from '../../support/integration-tools.ts';
import { JoinedCluster } from '../../support/joined-cluster.ts';
import { describeInLab } from '../../support/lab-needs.ts';

describeInLab('deployment', () => {
  let cluster: JoinedCluster;
  const path = (...parts: string[]): string => join(cluster.lab.directories.data, ...parts);
  const on = (host: number, ...command: string[]) => commandIn(cluster.lab.host(host).namespace, command);
  const curl = (host: number, route: string, ...more: string[]) =>
    succeed(on(host, 'curl', '-sS', '--noproxy', '*', `http://127.0.0.1:7480${route}`, ...more));

  beforeAll(async () => {
    cluster = await JoinedCluster.raise(2);
    // The checkout's binaries, because a package's own would be compiled again.
    const native = join(installationRoot, 'native');
    mkdirSync(path('native'));
    for (const file of globSync(`${native}/target/release/*novacron*`)) symlinkSync(file, path('native', basename(file)));
    symlinkSync(`${native}/generated/novacron.linux-x64-gnu.node`, path('native/libnovacron_node.so'));
    stageTree({ tree: path('tree'), nativeDirectory: path('native') });
    console.log(`MiB in the tree: ${await succeed(['du', '-sm', path('tree')])}`);
  });
  afterAll(() => cluster?.lab.lower());

  function playbook(more: object = {}) {
    const hosts = Object.fromEntries([1, 2].map((host) => {
      const python = path(`python-h${host}`);
      writeFileSync(python, `#!/bin/sh\nexec ${on(host, tool('ansible-lint', 'python')).join(' ')} "$@"\n`, { mode: 0o755 });
      const [, dir, ...options] = cluster.flags(host, { api: true });
      return [`h${host}`, { ansible_python_interpreter: python, novacron_dir: dir, novacron_options: options, ...host === 2 && more }];
    }));
    const vars = { ansible_connection: 'local', ansible_become: false, novacron_command: path('tree/bin/novacron') };
    writeFileSync(path('inventory.json'), JSON.stringify({ novacron: { hosts, vars } }));
    return attempt([tool('ansible-lint', 'ansible-playbook'), '-vvv', '-i', path('inventory.json'), 'infra/ansible/site.yml'], { env: {
      [labVariable]: cluster.lab.id, NOVACRON_CACHE_DIR: cacheDirectory, LC_ALL: 'C.UTF-8',
      ANSIBLE_HOME: path('ansible'), ANSIBLE_REMOTE_TEMP: path('ansible'), ANSIBLE_GATHERING: 'explicit',
    } });
  }

  it('the role reports a mistake, completes the set-up, and then changes nothing', async () => {
    const first = await playbook({ novacron_options: ['--bridge', 'absent0'] });
    expect(first.stdout).toMatch(/h1 +: ok=\d+ +changed=1 .*failed=0/);
    expect(first.stdout).toMatch(/fatal: \[h2\][^]*absent0/);
    const second = await playbook();
    expect(second.code, second.stdout).toBe(0);
    expect(first.stdout + second.stdout).not.toContain('novacron-join-');
    expect((await playbook()).stdout.match(/changed=0 .*failed=0/g)).toHaveLength(2);
    expect((await cluster.json(1, 'status')).hosts).toMatchObject([{ host: 'h1' }, { host: 'h2' }]);
  });

  it('the packaged API server serves the page', async () => {
    const script = /<script[^>]* src="\.?\/?([^"]+)"/.exec(await curl(1, '/'))?.[1];
    expect(await curl(1, `/${script}`, '--head')).toMatch(/200 OK[^]*javascript/);
  });

  /** Does a kubelet's work on the second host, except that the network is the host's. */
  async function startPod(manifests: any[], component: 'control' | 'api', config: any): Promise<void> {
    const find = (kind: string) => manifests.find((one) => one.kind === kind && one.metadata.name.startsWith(`nc-${component}`));
    const { containers: [{ args, volumeMounts }], securityContext: { fsGroup }, volumes } = find('Deployment').spec.template.spec;
    const root = path(`pod-${component}`);
    await succeed(['cp', '-al', path('root'), root]);
    const credential = (file: string) => readFileSync(join(cluster.dir(1), file));
    const { certPath, keyPath } = materialOf(layoutOf(cluster.dir(1)), { role: component, name: 'h1' });
    const secret = {
      'cert.pem': readFileSync(certPath), 'key.pem': readFileSync(keyPath),
      'ca.pem': credential('authority/ca.pem'), 'revoked.json': credential('authority/revoked.json'),
      'payload-keys.json': credential('authority/payload-keys.json'),
    };
    for (const { name, mountPath } of [...volumeMounts, { mountPath: '/proc' }]) {
      const volume = volumes.find((one: any) => one.name === name) ?? {};
      const folder = join(root, mountPath);
      mkdirSync(folder, { recursive: true });
      const files: Record<string, string> = volume.secret ? secret : volume.configMap ? find('ConfigMap').data : {};
      for (const [file, data] of Object.entries(files)) {
        writeFileSync(join(folder, file), data, { mode: volume.secret?.defaultMode ?? 0o644 });
        chownSync(join(folder, file), 0, fsGroup);
      }
      chownSync(folder, 0, fsGroup);
      chmodSync(folder, volume.emptyDir ?? volume.persistentVolumeClaim ? 0o2775 : 0o755);
    }
    const [uid, gid] = config.User.split(':');
    await cluster.lab.start({ name: `pod-${component}`, namespace: cluster.lab.host(2).namespace, ready: 'line', command: [
      'env', '-i', `${labVariable}=${cluster.lab.id}`, ...config.Env, '/usr/bin/unshare', '--mount-proc', `--root=${root}`,
      `--wd=${config.WorkingDir}`, `--setuid=${uid}`, `--setgid=${gid}`, ...config.Entrypoint, ...args] });
  }

  it("the chart's pods run from the image and migrate a VM", async () => {
    const image = buildImage({ tree: path('tree'), output: path(), components: [] });
    console.log(`MiB in the image: ${await succeed(['du', '-m', image])}`);
    await succeed([tool('tofu', 'crane'), 'validate', '--tarball', image]);
    const member = (name: string): Promise<string> => succeed(['tar', '-xOf', image, name]);
    const [{ Config, Layers }] = JSON.parse(await member('manifest.json'));
    mkdirSync(path('root'));
    await succeed(['sh', '-c', 'tar -xOf "$0" "$1" | tar -xz -C "$2"', image, Layers[0], path('root')]);
    const address = cluster.lab.host(1).managementAddress;
    const manifests = parseAllDocuments(await succeed([tool('helm'), 'template', 'nc', 'infra/helm/novacron', '--values',
      'infra/helm/example-values.yaml', '--set', `temporal.address=${address}:7430,ledger.address=${address},controller.enabled=false`]))
      .map((document) => document.toJS());
    const { config } = JSON.parse(await member(Config));
    await Promise.all([startPod(manifests, 'control', config), startPod(manifests, 'api', config)]);

    // From here on, only the pod runs workflows.
    const others = processesNaming(join(cluster.dir(1), 'etc'))
      .filter(({ pid }) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('control.json'));
    expect(others).toHaveLength(1);
    process.kill(others[0]!.pid, 'SIGTERM');
    const { secret } = await cluster.json(2, 'token', 'create', 'ci', '--role', 'operator');
    const call = async (route: string, body?: object) => JSON.parse(await curl(2, route,
      '-H', `Authorization: Bearer ${secret}`, ...body ? ['-d', JSON.stringify(body)] : []));
    const perform = async (route: string, body: object): Promise<void> => {
      const { id, detail } = await call(route, body);
      expect(id, detail).toBeDefined();
      await curl(2, `/v1/operations/${id}/events`, '-H', `Authorization: Bearer ${secret}`);
      expect(await call(`/v1/operations/${id}`)).toMatchObject({ state: 'succeeded' });
    };
    const { kernel, initrd, kernelCommandLine: commandLine } = placeGuestImage(imageDirectory(cluster.lab));
    await perform('/v1/vms', { host: 'h1', spec: {
      name: 'small', memory: '192MiB', cpuModel: 'qemu64', disks: [], boot: { kind: 'kernel', kernel, initrd, commandLine } } });
    await perform('/v1/vms/small/migrate', { to: 'h2', postCopy: 'when-needed' });
    expect(await call('/v1/vms/small')).toMatchObject({ host: 'h2', state: 'running' });
  });

  it("the API server's pod learns of a revoked operator, although its Secret is read-only", async () => {
    const dir = join(cluster.dir(1), 'authority');
    const token = await certificateToken(await issueCertificate(
      { dir, identity: { role: 'operator', name: 'bob' }, addresses: [], nowMs: Date.now() }));
    const session = () => curl(2, '/v1/session', '-H', `Authorization: Bearer ${token}`);
    expect(await session()).toContain('certificate:bob');
    await cluster.json(1, 'cert', 'revoke', 'operator/bob', '--dir', dir);
    await expect.poll(session, { timeout: 20_000, interval: 500 }).toContain('the certificate is revoked');
  });
});
