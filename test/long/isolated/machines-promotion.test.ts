/** A cluster that the package of 0.2.0 made is promoted, grows to three control machines, and changes them. */
import { afterAll, beforeAll, beforeEach, expect, it, onTestFailed } from 'vitest';
import { ports } from '../../../infra/cluster/machine.ts';
import type { OutsideClient } from '../../../lab/client/outside-client.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import {
  create, createRecords, joinAsControl, missingRecords, outageMs, placeFiles, whenComplete,
} from '../../../lab/scenarios/control-loss/cluster.ts';
import { stopAtFirstFailure } from '../../support/dependent-cases.ts';
import { describeInLab } from '../../support/lab-needs.ts';
import { formReleasedCluster, printed } from '../../support/released-machines.ts';

const stepMsMax = 1_200_000;
const patiently = { timeout: 180_000, interval: 2_000 };
const killedAt = (pattern: string, command: string): string => `set +e
  ${command} >out.log 2>&1 & until grep -q '${pattern}' out.log || ! kill -0 $!; do sleep 0.05; done
  sleep 0.5; kill -9 $!; wait $!; code=$?; cat out.log; exit $code`;
const psql = `psql -qAt -h /run/novacron-database -p ${ports.postgresql} -U postgres`;
const patronictl = 'patronictl -c /run/novacron-database/patroni.yaml';

describeInLab('a cluster of release 0.2.0 that gets three control machines', () => {
  let tier: FastTier;
  let [h1, h2, h3, h4] = [] as unknown as [Machine, Machine, Machine, Machine];
  let client: OutsideClient;
  let [deb, token, bootId] = ['', '', ''];
  const withState = async (state: string, asked = h2) => {
    const { name } = (await whenComplete(asked)).find(({ database }) => database === state)!;
    return tier.machines.find((one) => one.name === name)!;
  };

  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 4, system: 'bare', shared: ['/mnt/backups'] });
    [h1, h2, h3, h4] = [tier.machine(1), tier.machine(2), tier.machine(3), tier.machine(4)];
    // The runner of 0.2.0 may write only where a drop-in allows it.
    for (const machine of [h1, h2]) {
      await machine.run(`cd /etc/systemd/system; mkdir novacron-runner.service.d
        printf '[Service]\\nReadWritePaths=/mnt/backups\\n' >novacron-runner.service.d/backups.conf`);
    }
    deb = await formReleasedCluster(tier, [h1, h2]);
    await placeFiles(tier);
    await h1.run(create('web', h2));
    client = await tier.outsideClient();
    ({ bootId } = await client.witness({ op: 'status' }));
    await client.startWriting();
    await h1.run(`novacron repository add backups /mnt/backups --key-file key; novacron protect web --to backups --group shop
      temporal operator namespace update --namespace default --retention 720h
      novacron rollout start compression=off --request waiting --approval --round-trips 0 --soak 0s`);
    token = await createRecords(h1);
    await Promise.all(tier.machines.map((machine) => machine.run(`dpkg --install ${deb}`)));
  }, stepMsMax);
  stopAtFirstFailure();
  beforeEach(() => {
    onTestFailed(async () => {
      for (const machine of tier.machines.filter(({ isOn }) => isOn)) {
        await printed(machine, `systemctl list-units --all --plain --no-legend 'novacron-*.service' | while read -r unit _; do
          journalctl --no-pager --quiet -n 15 -u "$unit" | cut -c-600; done`);
      }
    });
  });
  afterAll(async () => {
    await client?.close();
    await tier?.lower();
  });

  it('is shown a plan, and names the workflow that holds the promotion up', async () => {
    expect(await printed(h1, 'novacron join-token --control')).toMatch(/control promote.*exit 3$/s);
    expect(await printed(h2, 'novacron control promote')).toMatch(/run this on the machine.*exit 2$/s);
    expect(await printed(h1, 'novacron control promote --plan')).toMatch(/wait for the workflow rollout\/waiting.*exit 0$/s);
    expect(await printed(h1, 'novacron control promote --wait 1s')).toMatch(/must end.*rollout\/waiting.*exit 4$/s);
    await expect.poll(() => printed(h1, 'novacron rollout show waiting'), patiently).toMatch(/approve.*exit 0$/s);
    await h1.run('novacron rollout approve waiting; novacron repository add backups /mnt/backups --key-file key');
  }, stepMsMax);

  it('is promoted with nothing lost, although the command is killed twice', async () => {
    for (const line of ['closing Temporal', 'moving to PostgreSQL']) {
      expect(await printed(h1, killedAt(line, 'novacron control promote'))).toMatch(/exit 137$/);
    }
    expect(await printed(h1, 'novacron control promote; novacron control promote')).toMatch(/histories.*already.*exit 0$/s);
    expect(await missingRecords(h1, token)).toEqual([]);
    expect(await h1.run('novacron schedule list')).toContain('maintain-backups');
    expect(await h1.run('temporal operator namespace describe --namespace default')).toContain('720h');
    expect(await h1.run(`${psql} temporal_visibility -c 'SELECT workflow_id FROM executions_visibility WHERE status = 1'`)).toContain('group-points/shop');
    expect(await h1.run('cat /var/lib/novacron/cluster-backups/before-promotion/histories/rollout_waiting.*.json')).toContain('workflowExecutionCompletedEventAttributes');
    await h1.run('novacron backup web');
  }, stepMsMax);

  it('takes a host as the second control machine, whose loss stops nothing', async () => {
    expect(await printed(h1, 'novacron join-token --control')).toMatch(/upgrade` on h2.*exit 3$/s);
    await h2.run('novacron upgrade');
    await h1.run('novacron init');
    console.info(await joinAsControl(h1, h2));
    expect(await printed(h2, 'novacron control list')).toMatch(/h2 +\S+ +no vote +standby +no vote.*no control machine may fail.*exit 0$/s);
    await h2.run('novacron services stop');
    await outageMs(h1, performance.now());
    await h2.run('novacron services start');
  }, stepMsMax);

  it('takes a new machine as the third, by a token of the second, although the join is killed', async () => {
    const { token: invitation } = await h2.novacron<{ token: string }>('join-token --control');
    expect(await printed(h3, `novacron join ${invitation} --edge`)).toMatch(/edge host cannot.*exit 2$/s);
    expect(await printed(h3, `novacron join ${invitation} --no-systemd`)).toMatch(/needs systemd/);
    expect(await printed(h3, killedAt('fetching', `novacron join ${invitation}`))).toMatch(/exit 137$/);
    expect(await printed(h3, `novacron join ${invitation}`)).toMatch(/h1, h2, h3.*exit 0$/s);
    expect(await printed(h4, `novacron join ${invitation}`)).toMatch(/unknown or used/);
    await expect.poll(() => printed(h3, 'novacron control list; novacron status'), patiently).toMatch(/h1, h2, h3; any one of them may fail.*exit 0$/s);
  }, stepMsMax);

  it("keeps a host's certificate away from etcd and Patroni", async () => {
    const codes = async (stem: string) => Promise.all([`${ports.etcd}/version`, `${ports.etcdPeers}/version`, `${ports.patroni}/patroni`].map(async (path) =>
      (await h2.attempt(`cd /etc/novacron; curl --http1.1 -fsS --cacert database/authority.pem --cert ${stem}.pem --key ${stem}-key.pem https://${h1.address}:${path}`)).code));
    expect(await codes('database/member')).toEqual([0, 0, 0]);
    expect(await codes('tls/host-h2')).not.toContain(0);
  });

  it('commits nothing on a primary that is cut off, and takes a host and a login without it', async () => {
    expect(await withState('primary')).toBe(h1);
    await h1.disconnect();
    const [alone] = await Promise.all([h1.attempt(`timeout -s KILL 20 ${psql} -c 'CREATE TABLE alone ()'`), outageMs(h3, performance.now())]);
    expect(alone.code).not.toBe(0);
    expect(await printed(h3, 'novacron control list')).toMatch(/h1 +\S+ +down +down +down.*exit 9$/s);
    expect(await printed(h3, 'novacron status')).toMatch(/NOT READY: h1.*exit 6$/s);
    expect(await printed(h3, 'novacron control remove h2')).toMatch(/Bring back h1.*exit 3$/s);
    await h4.run(`novacron join ${(await h3.novacron<{ token: string }>('join-token')).token}`);
    await h4.run('novacron login', token);
    expect(await missingRecords(h3, token)).toEqual([]);
    await h1.reconnect();
    await whenComplete(h2);
    expect(await h1.run(`${psql} -c "SELECT to_regclass('alone')"`)).toBe('\n');
  }, stepMsMax);

  it('gives a new copy to a standby that was away for too long', async () => {
    const [primary, standby] = [await withState('primary'), await withState('standby')];
    const keep = (size: string) => `${patronictl} edit-config --force -q -p wal_keep_size=${size} -p max_slot_wal_keep_size=${size}`;
    await standby.run('systemctl stop novacron-database');
    await primary.run(keep('16MB'));
    await expect.poll(() => printed(primary, 'novacron status'), patiently).toMatch(/database +.*NOT READY.*exit 9$/s);
    await expect.poll(() => primary.run(`${psql} -c 'SHOW wal_keep_size'`), patiently).toBe('16MB\n');
    await primary.run(`for n in 1 2 3 4 5; do ${psql} -c "CREATE TABLE t$n ()" -c 'SELECT pg_switch_wal()' -c CHECKPOINT; done; ${keep('512MB')}`);
    await standby.run('systemctl start novacron-database');
    await whenComplete(h2);
    expect(await standby.run('journalctl -u novacron-database')).toContain('copying the database again');
  }, stepMsMax);

  it('comes back after a power cut of all three, which has cut a copy of the database short', async () => {
    const standby = await withState('standby');
    await standby.run('systemctl stop novacron-database; rm /var/lib/novacron-database/postgresql/global/pg_control');
    await h4.run('novacron migrate web --to h4 --watch --downtime-budget 5s');
    await Promise.all([h1, h2, h3].map((machine) => machine.vanish()));
    await Promise.all([h1, h2, h3].map((machine) => machine.boot()));
    await whenComplete(h2);
    await expect.poll(() => printed(h4, 'novacron status'), patiently).toMatch(/exit 0$/);
    expect(await missingRecords(standby, token)).toEqual([]);
  }, stepMsMax);

  it('takes every step of an upgrade on the machine with the primary', async () => {
    const primary = await withState('primary');
    expect(await printed(primary, 'rm /etc/novacron/upgrade.json; novacron upgrade')).toMatch(/restart PostgreSQL.*is upgraded.*exit 0$/s);
    await whenComplete(h2);
  }, stepMsMax);

  it('replaces a lost machine, through which a host and a login had come', async () => {
    await h3.vanish();
    await outageMs(h4, performance.now());
    expect(await printed(h2, 'novacron control remove h9')).toMatch(/exit 2$/);
    expect(await printed(h2, 'novacron control remove h3')).toMatch(/h1, h2\..*exit 0$/s);
    await h4.run('novacron logout');
    await joinAsControl(h2, h4);
    expect((await whenComplete(h4)).map(({ name }) => name)).toEqual(['h1', 'h2', 'h4']);
  }, stepMsMax);

  it('takes the removed machine back as a host', async () => {
    await h3.boot();
    expect(await printed(h3, `novacron join ${(await h1.novacron<{ token: string }>('join-token')).token}`)).toMatch(/old control plane.*is a host of.*exit 0$/s);
    expect((await h3.attempt('systemctl is-enabled novacron-ledger novacron-database')).stdout).toBe('disabled\ndisabled\n');
    await expect.poll(() => printed(h4, 'novacron status'), patiently).toMatch(/exit 0$/);
  }, stepMsMax);

  it('removes a machine that has the primary, and has kept its guest and its records', async () => {
    const [primary, other] = [await withState('primary'), await withState('standby')];
    expect(await printed(other, `novacron control remove ${primary.name}`)).toMatch(/exit 0$/);
    await outageMs(other, performance.now());
    expect(await missingRecords(other, token)).toEqual([]);
    await client.stopWriting();
    expect(await client.readBack()).toMatchObject({ lostWrites: 0, connectionLost: false });
    expect(await client.witness({ op: 'status' })).toMatchObject({ bootId });
  }, stepMsMax);
});
