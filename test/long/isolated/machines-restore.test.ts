/** The first machine is lost: a restore on a new one, on the same one, and an adoption without a backup. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { OutsideClient } from '../../../lab/client/outside-client.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { stopAtFirstFailure } from '../../support/dependent-cases.ts';
import { describeInLab } from '../../support/lab-needs.ts';

const stepMsMax = 1_200_000;
const soon = { timeout: 120_000, interval: 2_000 };
const image = '/var/lib/novacron/images/small.qcow2';
const store = '/var/lib/novacron/cluster-backups';

describeInLab('the loss of the first machine', () => {
  let tier: FastTier;
  let [h1, h2, h3, h4] = [] as unknown as [Machine, Machine, Machine, Machine];
  let client: OutsideClient;
  let [secret, backup, revokedSerial] = ['', '', ''];
  let vmms: number[][];
  const restore = (file = backup, key = 'cluster.key') => `init --restore /media/${file} --key-file /media/${key} --accelerator tcg`;
  const guestVmms = () => [tier.vmmsOf(h2, 'web'), tier.vmmsOf(h3, 'moved'), tier.vmmsOf(h3, 'fresh')];
  const create = (vm: string, host: string) => `novacron vm create ${vm} --host ${host} --image ${image} --memory 192M`;
  const owners = async (first: Machine) => Object.fromEntries(
    (await first.novacron<{ vms: { vm: string; host: string; state: string }[] }>('status')).vms.map(({ vm, host, state }) => [vm, `${state} on ${host}`]));
  const rightOwners = { web: 'running on h2', moved: 'running on h3', fresh: 'running on h3' };
  const withToken = (first: Machine, path: string) => first.run(`curl -s -H "Authorization: Bearer $(cat)" http://127.0.0.1:7480${path}`, secret);

  stopAtFirstFailure();
  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 4, shared: ['/mnt/backups'] });
    [h1, h2, h3, h4] = [tier.machine(1), tier.machine(2), tier.machine(3), tier.machine(4)];
    expect(await h1.run('novacron init --accelerator tcg')).toContain('Keep a copy of /etc/novacron/cluster.key');
    await Promise.all([h2, h3].map((host) => tier.join(host, '--accelerator tcg')));
    const guest = await tier.placeSmallGuest();
    await Promise.all([h1, h2, h3].map((host) => host.run(`cp ${guest} ${image}`)));
    await h1.run(`cp /etc/novacron/cluster.key /media; ${create('web', 'h2')}`);
    client = await tier.outsideClient();
    writeFileSync(join(tier.media, 'small.json'), JSON.stringify({ name: 'small', memory: '192MiB', image }));
    secret = (await h1.run('novacron token create ci --role admin')).trim();
    await h1.run(`${create('moved', 'h2')}; ${create('gone', 'h3')}; novacron vm stop gone --grace 0
      ${create('home', 'h1')}; novacron vm stop home --grace 0
      novacron template set small /media/small.json; novacron schedule create rebalance --name nightly --every 24h --paused
      novacron repository add offsite /mnt/backups --key-file /media/offsite.key
      novacron protect web --to offsite --rpo 60s --group shop
      novacron cert issue operator/leaver --out /root/leaver; novacron audit export /media/audit`);
  }, stepMsMax);
  afterAll(async () => {
    await client?.close();
    await tier?.lower();
  }, stepMsMax);

  it('is prepared for by a timer that copies backups to the other hosts', async () => {
    await h1.run('systemctl is-active novacron-backup.timer; systemctl start novacron-backup');
    expect(await h1.run('novacron status')).toMatch(/^backup: \d+ min old, copied to h2, h3;/m);
    expect(await h3.run('curl -s 127.0.0.1:9464/metrics')).toMatch(/^novacron_cluster_backup_off_machine_age_seconds\S* \d+$/m);
    const taken = await h1.novacron<{ name: string }>('cluster backup --repository offsite');
    expect(taken).toMatchObject({ exitCode: 0, warnings: [], copies: [{ name: 'h2' }, { name: 'h3' }, { name: 'offsite', isOffMachine: false }] });
    backup = taken.name;
    expect(readFileSync(h2.path(join(store, backup))).includes('PRIVATE KEY')).toBe(false);
    await h4.run('novacron cluster fetch /mnt/backups --key-file /media/offsite.key --to /media');
    expect(await h4.novacron(restore())).toMatchObject({ exitCode: 3, failure: { code: 'backup/cluster-alive' } });
  }, stepMsMax);

  it('comes after a migration, a creation, a deletion and a revocation', async () => {
    expect(await h1.novacron('migrate moved --to h3 --watch')).toMatchObject({ outcome: 'completed' });
    await h1.run(`${create('fresh', 'h3')}; novacron vm delete gone --yes; novacron token revoke ci; novacron cert revoke operator/leaver`);
    [revokedSerial = ''] = (JSON.parse(await h1.run('cat /var/lib/novacron-authority/revoked.json')) as { serials: string[] }).serials;
    await expect.poll(() => h2.run('cat /etc/novacron/tls/revoked.json'), soon).toContain(revokedSerial);
    vmms = guestVmms();
    expect(vmms.map(({ length }) => length)).toEqual([1, 1, 1]);
    await client.startWriting();
    await h1.cutPower();
    expect(await h3.run('novacron cluster backups')).toContain(`host h2: ${h2.address}:${store}/${backup}`);
    await h2.run(`cmp ${store}/${backup} /media/${backup}`);
  }, stepMsMax);

  it('is not repaired with a cut-off backup or a wrong key', async () => {
    await h4.run(`head -c -100 /media/${backup} > /media/cut; printf '%064d' 7 > /media/wrong.key`);
    expect(await h4.novacron(restore('cut'))).toMatchObject({ exitCode: 3, failure: { code: 'backup/damaged' } });
    expect(await h4.novacron(restore(backup, 'wrong.key'))).toMatchObject({ exitCode: 3, failure: { code: 'backup/key' } });
    expect(await h4.run('find /etc/novacron /var/lib/novacron* -type f 2>/dev/null || true')).toBe('');
  }, stepMsMax);

  it('is repaired on a new machine, although the restore is interrupted twice', async () => {
    const killWhen = (condition: string) => h4.run(`novacron ${restore()} & until ${condition}; do kill -0 $!; sleep 0.01; done; kill -9 $!`);
    await killWhen('[ -e /var/lib/novacron-authority/ca.pem ]');
    expect((await h4.attempt('novacron init')).stderr).toContain('was interrupted');
    await killWhen('grep -qs starting /etc/novacron/restore.json');
    const printed = await h4.run(`novacron ${restore()}`);
    console.info(printed);
    expect(printed).toMatch(/even if you revoked them[^]*\bci +admin/);
    expect(await h4.run('cat /var/lib/novacron-authority/revoked.json')).toContain(revokedSerial);
    const [command = ''] = /novacron join \S+/.exec(printed) ?? [];
    const credentials = () => h2.run('cat /etc/novacron/tls/host-h2*.pem | sha256sum');
    const before = await credentials();
    await Promise.all([h2, h3].map((host) => host.run(command)));
    expect(await credentials()).toBe(before);
    await expect.poll(() => owners(h4), soon).toMatchObject(rightOwners);
    console.info((await h4.attempt('novacron status; novacron group reconcile')).stdout);
    expect(Object.keys(await owners(h4)).toSorted()).toEqual(['fresh', 'home', 'moved', 'web']);
    expect(guestVmms()).toEqual(vmms);
  }, stepMsMax);

  it('has lost no record, and the cluster works', async () => {
    expect(await withToken(h4, '/v1/templates')).toContain('small');
    expect(await h4.novacron('schedule show nightly')).toMatchObject({ ok: true });
    expect(await h4.run('novacron schedule list')).toContain('maintain-offsite');
    await h4.run('novacron audit verify --since /media/audit; novacron backup web');
    expect(await h4.run("curl -s 127.0.0.1:8233/api/v1/namespaces/default/workflows/group-points%2Fshop")).toContain('RUNNING');
    await h2.run(`curl -fsS --cacert /etc/novacron/tls/ca.pem https://${h4.address}:7443/healthz`);
    expect(await h4.novacron('migrate moved --to h2 --watch')).toMatchObject({ outcome: 'completed' });
    expect(await h4.novacron('migrate moved --to h3 --watch')).toMatchObject({ outcome: 'completed' });
    vmms = guestVmms();
    expect([...await h4.failedUnits(), ...await h2.failedUnits()]).toEqual([]);
  }, stepMsMax);

  it('keeps the old backups, and restores on the same machine without a join', async () => {
    await h4.run(`echo '{ "keep": { "last": 1, "daily": 0, "weekly": 0 } }' > /etc/novacron/backup.json; novacron cluster backup`);
    const { name } = await h4.novacron<{ name: string }>('cluster backup');
    expect(readdirSync(h2.path(store)).filter((one) => one.endsWith('.backup') && one >= backup)).toEqual([backup, name]);
    await h4.run('novacron services stop');
    expect(await h4.novacron(`init --restore ${store} --key-file /etc/novacron/cluster.key`))
      .toMatchObject({ ok: true, restored: { lostHost: null, hasMoved: false, heardHosts: ['h2', 'h3'] } });
    await expect.poll(() => owners(h4), soon).toMatchObject(rightOwners);
    await h4.run('novacron audit verify --since /media/audit; novacron backup web');
    expect(guestVmms()).toEqual(vmms);
  }, stepMsMax);

  it('is repaired without a backup, on a host, if the other hosts consent', async () => {
    expect(await h2.novacron('init --adopt')).toMatchObject({ failure: { code: 'backup/cluster-alive' } });
    await h4.cutPower();
    const printed = await h2.run('novacron init --adopt');
    console.info(printed);
    const [, token] = /novacron join (\S+) --adopt/.exec(printed) ?? [];
    expect((await h3.attempt(`novacron join ${token}`)).stderr).toMatch(/another cluster[^]*--adopt/);
    await h3.run(`novacron join ${token} --adopt; novacron join ${token} --adopt`);
    await expect.poll(() => owners(h2), soon).toEqual(rightOwners);
    await h2.run('novacron repository add offsite /mnt/backups --key-file /media/offsite.key; novacron backup web');
    expect(await withToken(h2, '/v1/templates')).toContain('api/unauthenticated');
    expect(guestVmms()).toEqual(vmms);
    await client.stopWriting();
    expect(await client.readBack()).toMatchObject({ lostWrites: 0, connectionLost: false });
  }, stepMsMax);

  it('takes the first machine back as a host, with the VM that only it has', async () => {
    await h1.boot();
    await h1.run('novacron services stop');
    await h1.run(`novacron join ${(await h2.novacron<{ token: string }>('join-token')).token} --adopt`);
    await expect.poll(() => owners(h2), soon).toEqual({ ...rightOwners, home: 'stopped on h1' });
    expect((await h1.attempt('systemctl is-enabled novacron-ledger')).stdout.trim()).toBe('disabled');
    await h2.run('novacron vm start home');
  }, stepMsMax);

  it("lets the ledger's user read what `group restore` wrote as root", async () => {
    await h2.run(`novacron group backup --to /root/ledger; systemctl stop novacron-ledger; rm -r /var/lib/novacron-ledger/*
      novacron group restore --ledger /etc/novacron/ledger.json --from /root/ledger --rolled-back`);
    expect(await h2.run('find /var/lib/novacron-ledger ! -user novacron-ledger')).toBe('');
    await h2.run('novacron services start');
    await expect.poll(() => owners(h2), soon).toMatchObject(rightOwners);
  }, stepMsMax);
});
