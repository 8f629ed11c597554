/** Backup, restore and adoption of a cluster that was set up with `--dir`, and whose files were edited. */
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { editConfig } from '../../infra/cluster/edit-config.ts';
import { imageDirectory } from '../../lab/compose.ts';
import { vmmsBelow } from '../../lab/faults/watch.ts';
import { placeGuestImage } from '../../lab/guest-image.ts';
import { dropVault, vaultPaths } from '../../runners/hypervisor/encryption/vault.ts';
import { JoinedCluster } from '../support/joined-cluster.ts';
import { describeInLab } from '../support/lab-needs.ts';

const stepMsMax = 600_000;
const soon = { timeout: 120_000, interval: 2_000 };
const policy = 'permit (principal, action, resource);\n';

describeInLab('a cluster in directories', () => {
  let cluster: JoinedCluster;
  let vmms: number[];
  const file = (name: string) => join(cluster.lab.directories.data, name);
  const at = (host: number) => ['--dir', cluster.dir(host)];
  const on = (host: number, ...words: string[]) => cluster.json(host, ...words, '--config', join(cluster.dir(host), 'etc/operator.json'));
  const guestVmms = () => vmmsBelow(join(cluster.dir(2), 'host/vms/small'));

  beforeAll(async () => {
    cluster = await JoinedCluster.raise(3);
    const { token } = await cluster.json(1, 'init', ...cluster.flags(1, { api: true }));
    await cluster.json(2, 'join', token, ...cluster.flags(2));
    const { kernel, initrd, kernelCommandLine: commandLine } = placeGuestImage(imageDirectory(cluster.lab));
    writeFileSync(file('vm.json'), JSON.stringify({ name: 'small', memory: '192MiB', disks: [], nics: [], boot: { kind: 'kernel', kernel, initrd, commandLine } }));
    await on(1, 'token', 'create', 'ci');
    await on(1, 'schedule', 'create', 'rebalance', '--name', 'nightly', '--every', '24h', '--paused');
    writeFileSync(file('own.cedar'), policy);
    await editConfig(join(cluster.dir(1), 'etc/api.json'), [{ key: ['policyPath'], value: file('own.cedar') }]);
  }, stepMsMax);
  afterAll(() => cluster?.lab.lower());

  it('is backed up to the other host, and also while its services are down', async () => {
    expect(await cluster.json(1, 'cluster', 'backup', ...at(1))).toMatchObject({ warnings: [], copies: [{ name: 'h2' }] });
    await on(1, 'vm', 'create', '--spec', file('vm.json'), '--host', 'h2');
    vmms = guestVmms();
    expect(vmms).toHaveLength(1);
    await cluster.json(1, 'services', 'stop', ...at(1));
    expect(await cluster.run(1, 'cluster', 'backup', ...at(1)))
      .toMatchObject({ code: 4, stdout: expect.stringMatching(/backed up[^]*Temporal's schedules[^]*those of/) });
    renameSync(join(cluster.dir(1), 'etc/cluster.key'), file('cluster.key'));
    expect((await cluster.run(1, 'cluster', 'backup', ...at(1))).stderr).toContain('Put that copy back');
  }, stepMsMax);

  it('is restored in another directory, with the policy that its configuration names', async () => {
    rmSync(file('own.cedar'));
    const restored = await cluster.json(3, 'init', '--restore', join(cluster.dir(2), 'host/cluster-backups'),
      '--key-file', file('cluster.key'), ...cluster.flags(3), '--address', cluster.lab.host(3).managementAddress);
    expect(restored).toMatchObject({ restored: { lostHost: 'h1', heardHosts: ['h2'], tokens: [{ name: 'ci' }] } });
    const { policyPath } = JSON.parse(readFileSync(join(cluster.dir(3), 'etc/api.json'), 'utf8')) as { policyPath: string };
    expect(readFileSync(policyPath, 'utf8')).toBe(policy);
    await cluster.json(2, 'join', restored.token, ...at(2));
    await on(3, 'host', 'remove', 'h1');
    await on(3, 'schedule', 'show', 'nightly');
    await expect.poll(async () => (await on(3, 'status')).vms, soon).toEqual([{ vm: 'small', host: 'h2', state: 'running' }]);
    expect(guestVmms()).toEqual(vmms);
  }, stepMsMax);

  it('is rebuilt on the host of its VM, and adopts the former first machine', async () => {
    await cluster.json(3, 'services', 'stop', ...at(3));
    const { token } = await cluster.json(2, 'init', '--adopt', '--no-api', ...at(2));
    await cluster.json(3, 'join', token, '--adopt', ...at(3));
    await expect.poll(async () => (await on(2, 'status')).vms, soon).toEqual([{ vm: 'small', host: 'h2', state: 'running' }]);
    expect(guestVmms()).toEqual(vmms);
    expect(await on(2, 'migrate', 'small', '--to', 'h3', '--watch')).toMatchObject({ outcome: 'completed' });
  }, stepMsMax);

  it('names an encrypted VM whose key a rebuild has lost, until a migration has given it a new one', async () => {
    const spec = { ...JSON.parse(readFileSync(file('vm.json'), 'utf8')), name: 'secret', encrypted: true, disks: [{ size: '16MiB' }] };
    writeFileSync(file('secret.json'), JSON.stringify(spec));
    await on(2, 'vm', 'create', '--spec', file('secret.json'), '--host', 'h3');
    await cluster.json(2, 'services', 'stop', ...at(2));
    const { token } = await cluster.json(3, 'init', '--adopt', '--no-api', ...at(3));
    await cluster.json(2, 'join', token, '--adopt', ...at(2));
    const status = async () => (await cluster.run(3, 'status', '--config', join(cluster.dir(3), 'etc/operator.json'))).stdout;
    await expect.poll(status, soon).toMatch(/migrate the VM live before this host reboots.*: secret/);
    expect(await on(3, 'migrate', 'secret', '--to', 'h2', '--watch')).toMatchObject({ outcome: 'completed' });
    await on(3, 'vm', 'stop', 'secret', '--grace', '0');
    await dropVault(vaultPaths(join(cluster.dir(2), 'host/vms/secret')));
    await on(3, 'vm', 'start', 'secret');
    await expect.poll(status, soon).not.toContain('the ledger lacks');
  }, stepMsMax);
});
