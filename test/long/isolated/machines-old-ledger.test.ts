/** On installed machines, a ledger that goes back in time costs no disk and restarts no guest. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { OutsideClient } from '../../../lab/client/outside-client.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { stopAtFirstFailure } from '../../support/dependent-cases.ts';
import { describeWith, missingForLab } from '../../support/lab-needs.ts';

const patiently = { timeout: 120_000, interval: 1_000 };
const stateDir = '/var/lib/novacron-ledger';

describeWith('a ledger that goes back in time', missingForLab(), () => {
  let tier: FastTier;
  let h1: Machine;
  let h2: Machine;
  let client: OutsideClient;
  let vmms: number[];
  async function printed(words: string): Promise<string> {
    const { code, stdout, stderr } = await h1.attempt(`novacron ${words}`);
    console.info(`$ novacron ${words}\n${stderr}${stdout}exit ${code}`);
    return `${stderr}${stdout}exit ${code}`;
  }
  const owners = async () => (await h1.run('novacron-ledger dump --config /etc/novacron/ledger.json'))
    .split('\n').flatMap((line) => /^vm (.*owned) epoch \d+ owner (\S+)/.exec(line)?.slice(1).join(' ') ?? []).sort();
  const replaceLedger = (script: string) => h1.run(`systemctl stop novacron-ledger
    find ${stateDir}/ -mindepth 1 -delete; ${script}; systemctl start novacron-ledger`);

  stopAtFirstFailure();
  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 2 });
    [h1, h2] = [tier.machine(1), tier.machine(2)];
    const [image] = await Promise.all([tier.placeSmallGuest(), tier.formCluster()]);
    for (const machine of [h1, h2]) await machine.run(`cp ${image} /var/lib/novacron/images/`);
    const create = '--image /var/lib/novacron/images/small.qcow2 --memory 192M';
    await h1.run(`novacron vm create db ${create} --host h1; novacron vm create old ${create} --host h2 --no-start
      novacron group backup --to /root/backup; cp -a ${stateDir}/. /root/snapshot`);
    client = await tier.outsideClient();
    await client.startWriting();
    await h1.run(`novacron migrate db --to h2 --watch --downtime-budget 5s
      novacron vm create web ${create} --host h2 --no-start; novacron vm delete old --yes`);
    vmms = tier.vmmsOf(h2, 'db');
    expect(vmms).toHaveLength(1);
  }, 1_800_000);
  afterAll(async () => {
    await client?.close();
    await tier?.lower();
  });

  it('notices a disk snapshot, and takes the VMs from the hosts', async () => {
    await replaceLedger(`cp -a /root/snapshot/. ${stateDir}/`);
    await expect.poll(owners, patiently).toEqual(['db owned h2', 'web owned h2']);
    expect(await printed('group reconcile')).toMatch(/went back in time.*holds no VM.*exit 0/s);
    expect([tier.vmmsOf(h1, 'db'), tier.vmmsOf(h2, 'db')]).toEqual([[], vmms]);
  });

  it('holds the VMs of a silent host after the restore of the manual, and keeps the baseline', async () => {
    await h2.run('systemctl stop novacron-runner');
    await replaceLedger('novacron group restore --ledger /etc/novacron/ledger.json --from /root/backup --rolled-back');
    await h1.run('systemctl restart novacron-runner');
    await expect.poll(() => printed('group reconcile'), patiently).toMatch(/db +h2\nold +h2\n.*--without h2.*exit 9/s);
    expect(await printed('status')).toMatch(/HELD VM.*novacron group reconcile/s);
    expect(await printed('vm stop db')).toMatch(/ledger was restored.*group reconcile.*exit 3/s);
    expect(await printed('group reconcile --keep db=h1')).toMatch(/h1 has reported no files.*exit 2/s);
    expect(await printed('group reconcile --without h9')).toMatch(/nothing waits for a host named h9.*exit 2/s);
    expect(await h1.run('ls /var/lib/novacron/vms/.baselines')).toContain('db.');
    await h2.run('systemctl start novacron-runner');
    await expect.poll(owners, patiently).toEqual(['db owned h2', 'web owned h2']);
    expect([tier.vmmsOf(h1, 'db'), tier.vmmsOf(h2, 'db')]).toEqual([[], vmms]);
  });

  it('goes on with the same guest, which has lost no write', async () => {
    expect(await h1.novacron('migrate db --to h1 --watch --downtime-budget 5s')).toMatchObject({ outcome: 'completed' });
    await client.stopWriting();
    expect(await client.readBack()).toMatchObject({ lostWrites: 0, connectionLost: false });
    expect(await printed('vm start web')).toMatch(/exit 0$/);
    expect(JSON.parse(await h1.run('novacron-ledger verify --config /etc/novacron/ledger.json'))).toMatchObject({ problems: [] });
  });
});
