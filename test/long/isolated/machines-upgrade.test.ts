/** `novacron upgrade` on a cluster that the package of 0.2.0 made, under a running VM and workflows. */
import { afterAll, beforeAll, beforeEach, expect, it, onTestFailed } from 'vitest';
import type { UpgradeResult } from '../../../infra/cluster/upgrade/upgrade.ts';
import type { OutsideClient } from '../../../lab/client/outside-client.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { version } from '../../../lib/installation.ts';
import { expectGraphsAndEmail } from '../../support/installed-monitoring.ts';
import { stopAtFirstFailure } from '../../support/dependent-cases.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { allowBackups, formReleasedCluster, printed, serviceReleases } from '../../support/released-machines.ts';
import { asUser, expectNoPortForScope, expectNoPortForUid, reached, uidOf } from '../../support/vm-reach.ts';

const patiently = { timeout: 300_000, interval: 2_000 };
const stepNames = ['backup', 'configuration', 'temporal', 'ledger', 'control', 'workflows', 'api', 'authority',
  'renewal', 'runner', 'check'];

/** Sends a signal to the upgrade a moment after it has printed a line that matches. */
const interruptedAt = (pattern: string, signal: string): string => `set +e -m
  novacron upgrade >upgrade.log 2>&1 & pid=$!
  until grep -qE '${pattern}' upgrade.log || ! kill -0 $pid; do sleep 0.05; done
  sleep 0.2; kill -${signal} -- -$pid; wait $pid; code=$?; cat upgrade.log; exit $code`;

describeInLab('a cluster of release 0.2.0 under systemd', () => {
  let tier: FastTier;
  let h1: Machine;
  let h2: Machine;
  let client: OutsideClient;
  let [deb, bootId, earlierMigration, openMigration] = ['', '', '', ''];

  const migrate = async (target: string): Promise<string> => {
    const result = await h1.novacron<{ workflowId: string }>(`migrate web --to ${target} --watch`);
    expect(result).toMatchObject({ outcome: 'completed' });
    return result.workflowId;
  };
  const askTemporal = async <Answer>(expression: string): Promise<Answer> => JSON.parse(await h1.run(
    'cd /opt/novacron && node_modules/.bin/node --input-type=module', `
      import { readFileSync } from 'node:fs';
      import { connectTemporal } from './client/temporal/connection.js';
      const { temporal, payloadKeysPath } = JSON.parse(readFileSync('/etc/novacron/operator.json', 'utf8'));
      const client = await connectTemporal(temporal, payloadKeysPath);
      console.log(JSON.stringify(${expression}));
      await client.connection.close();`)) as Answer;
  const workersOf = (workflowId: string) => askTemporal<string[]>(
    `[...new Set((await client.workflow.getHandle('${workflowId}').fetchHistory()).events
      .flatMap((event) => event.workflowTaskCompletedEventAttributes?.identity ?? []))]`);
  const workerReleases = async (): Promise<string[]> => [...(await h1.run(
    'for pid in $(cat /sys/fs/cgroup/system.slice/novacron-control.service/cgroup.procs); do readlink /proc/$pid/exe || true; done',
  )).matchAll(/novacron-([^/]+)\/node_modules/g)].map(([, release = '']) => release).sort();
  const scheduleNames = async (): Promise<string[]> =>
    (await h1.novacron<{ schedules: { name: string }[] }>('schedule list')).schedules.map(({ name }) => name).sort();

  stopAtFirstFailure();
  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 2, system: 'bare', shared: ['/mnt/backups'] });
    [h1, h2] = [tier.machine(1), tier.machine(2)];
    await allowBackups(tier);
    deb = await formReleasedCluster(tier);
    await h1.run(`novacron vm create web --host h1 --image ${await tier.placeSmallGuest()} --memory 192M`);
    client = await tier.outsideClient();
    ({ bootId } = await client.witness({ op: 'status' }));
    await client.startWriting();
  }, 1_200_000);
  beforeEach(() => onTestFailed(async () => {
    await printed(h1, "journalctl --no-pager -n 25 -u novacron-control -u novacron-api -u novacron-runner | cut -c-400");
  }));
  afterAll(async () => {
    await client?.close();
    await tier?.lower();
  });

  it('has a repository, a schedule and running workflows', async () => {
    expect(await reached(h1, asUser(await uidOf(h1, 'web')), ['127.0.0.1:7233'])).toHaveLength(1);
    earlierMigration = await migrate('h2');
    await h1.run(`novacron repository add backups /mnt/backups --key-file key
      novacron protect web --to backups
      novacron schedule create migrate web --to h2 --cron '0 2 29 2 *' --name leap-day
      novacron rollout start compression=off --request waiting --approval --round-trips 0 --soak 0s`);
    await askTemporal(`(await client.workflow.start('keepStandby', { workflowId: 'standby', taskQueue: 'control',
      args: [{ plan: 'p', cloud: 'aws:eu-west-1', repository: 'backups', vms: [], everyMs: 5000 }] })).workflowId`);
    await expect.poll(() => h1.run('novacron rollout show waiting'), patiently).toMatch(/approv/);
    ({ workflowId: openMigration } = await h1.novacron<{ workflowId: string }>('migrate web --to h1 --bandwidth 200KB'));
    expect(await scheduleNames()).toContain('leap-day');
  });

  it('is shown a plan, and refused with another Temporal, without any change', async () => {
    await h1.run(`dpkg --install ${deb}`);
    const state = () => h1.run("md5sum /etc/novacron/*.json; systemctl show --property=MainPID 'novacron-*.service' | sort");
    const before = await state();
    await printed(h1, 'novacron upgrade --plan');
    const plan = await h1.novacron<UpgradeResult>('upgrade --plan');
    expect(plan.steps.map(({ name }) => name)).toEqual(stepNames);
    expect(plan.olderHosts).toEqual([{ host: 'h2', version: null }]);
    await h1.run(`cd /usr/local/bin; rm temporal
      printf '#!/bin/sh\\necho "temporal version 9.0.0 (Server 1.99.0, UI 9.0.0)"\\n' >temporal; chmod +x temporal`);
    const refusal = await printed(h1, 'novacron upgrade');
    expect(refusal).toMatch(/now holds the server 1\.99.*exit 3$/s);
    expect(await state()).toBe(before);
    await h1.run(/`(cp .*?)`/.exec(refusal)![1]!);
  });

  it('continues after a kill in each step, and waits for the migration', async () => {
    for (let step = 1; step <= stepNames.indexOf('runner'); step += 1) {
      expect(await printed(h1, interruptedAt(`^\\[([${step}-9]|1[01])/`, 'KILL'))).toMatch(/exit 137$/);
    }
    expect(await printed(h1, interruptedAt('to migrate', 'INT'))).toMatch(/repeat the command.*exit 130$/s);
    expect(await serviceReleases(h1)).toMatchObject({ runner: '0.2.0', control: version });
    expect(await workerReleases()).toEqual(['0.2.0', version]);
    await h1.run('novacron migration set web --bandwidth 1GB');
    expect(await printed(h1, 'novacron upgrade')).toMatch(/h1 is upgraded.*running workflows.*h2 +0\.2\.0.*exit 0$/s);
    expect(await h1.novacron(`migration watch ${openMigration}`)).toMatchObject({ outcome: 'completed' });
    expect(await workersOf(openMigration)).toEqual(['control@0.2.0']);
    expect(new Set(Object.values(await serviceReleases(h1)))).toEqual(new Set([version]));
    expect(await h1.novacron('upgrade')).toMatchObject({ ok: true, steps: [] });
    expect((await h1.novacron<{ backups: { isBeforeUpgrade: boolean }[] }>('cluster backups')).backups)
      .toContainEqual(expect.objectContaining({ isBeforeUpgrade: true }));
  }, 1_800_000);

  it('closes Temporal to a QEMU that the old runner started', async () => {
    await expectNoPortForUid(h1, 'web');
    await expectNoPortForScope(h1, 'web');
  });

  it('keeps its schedule and repository, and migrates to a host that is still on 0.2.0', async () => {
    expect(await scheduleNames()).toContain('leap-day');
    await h1.run('novacron schedule trigger leap-day --watch; novacron backup web');
    expect(await h1.run('novacron vm list')).toMatch(/web.*h2/);
    // This gives the directory to the services' group, in place of the ACL that 0.2.0 asked for.
    await h1.run('novacron repository add backups /mnt/backups --key-file key');
    expect(await printed(h1, 'novacron repository check backups')).toMatch(/exit 0$/);
  });

  it('has the units with which the page adds a directory and opens files', async () => {
    await h1.run('systemctl is-active novacron-directory.socket');
    expect(await h1.run('systemctl show --value --property=ProtectKernelModules novacron-api')).toBe('no\n');
  });

  it('upgrades the joined host under the VM', async () => {
    const vmms = tier.vmmsOf(h2, 'web');
    expect(await printed(h2, `dpkg --install ${deb} >/dev/null; novacron upgrade`)).toMatch(/novacron-vm-web.*exit 0$/s);
    expect(await serviceReleases(h2)).toEqual({ renewal: version, runner: version });
    expect(tier.vmmsOf(h2, 'web')).toEqual(vmms);
    expect(await h1.novacron('upgrade --plan')).toMatchObject({ steps: [], olderHosts: [] });
  });

  it('has graphs of that VM, and sends e-mail', () => expectGraphsAndEmail(tier));

  it('finishes an old workflow after a reboot, and then ends the old worker', async () => {
    await h1.reboot();
    await expect.poll(workerReleases, patiently).toEqual(['0.2.0', version]);
    // The old worker's process exists well before it polls.
    await expect.poll(() => printed(h1, 'novacron rollout show waiting'), patiently).toMatch(/approve.*exit 0$/s);
    await h1.run('novacron rollout approve waiting; novacron rollout watch waiting');
    expect(await workersOf('rollout/waiting')).toEqual(['control@0.2.0']);
    await expect.poll(workerReleases, patiently).toEqual([version]);
    await expect.poll(() => workersOf('standby'), patiently).toEqual(['control@0.2.0', `control@${version}`]);
    expect(await printed(h1, `novacron migration show ${earlierMigration}`)).toMatch(/^web runs on h2.*exit 0$/s);
    for (const command of ['migration list', 'rollout show waiting', 'rollout list']) {
      expect(await printed(h1, `novacron ${command}`)).toMatch(/completed.*exit 0$/s);
    }
  });

  it('lets a rollout go back to the old worker, and goes forward again', async () => {
    expect(await printed(h1, 'novacron rollout start control=0.2.0 --waves 100 --round-trips 0 --soak 0s --watch')).toMatch(/exit 0$/);
    await expect.poll(workerReleases, patiently).toEqual(['0.2.0', version]);
    expect(await printed(h1, 'novacron upgrade')).toMatch(/h1 is upgraded.*exit 0$/s);
  });

  it('has kept its guest running, and serves the page over https after `init`', async () => {
    expect(await workersOf(await migrate('h1'))).toEqual([`control@${version}`]);
    await client.stopWriting();
    expect(await client.readBack()).toMatchObject({ lostWrites: 0, connectionLost: false });
    expect(await client.witness({ op: 'status' })).toMatchObject({ bootId });
    await h1.run('novacron init');
    await h2.run(`curl -fsS --cacert /etc/novacron/tls/ca.pem https://${h1.address}:7443/healthz`);
    expect(await printed(h1, 'novacron status')).toMatch(/exit 0$/);
  });

  it('removes the earlier packages that nothing uses, but for the newest', async () => {
    await h2.run(`for v in 0.0.8 0.0.9 0.1.0; do
        mkdir -p $v/DEBIAN $v/opt/novacron-$v; cp /bin/sleep $v/opt/novacron-$v
        printf 'Package: novacron-%s\\nVersion: %s\\nArchitecture: all\\nMaintainer: test\\nDescription: test\\n' $v $v >$v/DEBIAN/control
        dpkg-deb --build $v; dpkg --install $v.deb
      done
      systemd-run --unit novacron-user --property Type=exec /opt/novacron-0.1.0/sleep infinity
      echo '{"chosen":"0.0.9","trial":null,"failed":null}' >/var/lib/novacron/builds.json`);
    await printed(h2, 'novacron upgrade; rm /var/lib/novacron/builds.json; systemctl stop novacron-user');
    expect((await h2.run('cd /opt; ls -d novacron-*')).trim().split('\n'))
      .toEqual(['0.0.9', '0.1.0', '0.2.0', version].map((one) => `novacron-${one}`));
  });

  it('comes back from a reboot without the old package', async () => {
    for (const machine of tier.machines) await machine.run('dpkg --purge novacron-0.2.0');
    await Promise.all(tier.machines.map((machine) => machine.reboot()));
    await client.close();
    client = await tier.outsideClient();
    // A guest boots without Temporal, which may still be starting.
    await expect.poll(() => h1.novacron('status'), patiently).toMatchObject({ ok: true });
    await migrate('h2');
    for (const machine of tier.machines) expect(await machine.failedUnits()).toEqual([]);
  });
});
