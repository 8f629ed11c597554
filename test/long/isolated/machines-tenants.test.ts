/** The commands of the guides to encryption and to the firewall, from the package under systemd. */
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runCommand } from '../../../lab/command.ts';
import { FastTier } from '../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../lab/machines/machine.ts';
import { commandIn } from '../../../lab/processes.ts';
import { newMarker } from '../../../lab/scenarios/plaintext-search.ts';
import { describeInLab } from '../../support/lab-needs.ts';

const patiently = { timeout: 300_000, interval: 1_000 };
const testMsMax = 900_000;
const image = '/var/lib/novacron/images/small.qcow2';
const vms = '/var/lib/novacron/vms';

describeInLab('tenants on installed machines', () => {
  let tier: FastTier, h1: Machine, h2: Machine;
  beforeAll(async () => {
    tier = await FastTier.raise({ machineCount: 2 });
    [h1, h2] = [tier.machine(1), tier.machine(2)];
    await tier.formCluster();
    const placed = await tier.placeSmallGuest();
    for (const machine of tier.machines) await machine.run(`cp ${placed} ${image}`);
  }, 1_800_000);
  afterAll(() => tier?.lower());

  async function type(words: string): Promise<string> {
    const said = await h1.run(`novacron ${words} 2>&1`);
    console.info(`$ novacron ${words}\n${said}`);
    return said;
  }
  const refusal = async (words: string) => JSON.stringify((await h1.novacron(words))['failure']);
  /** Of the first or the second guest; empty if it does not answer. */
  const redis = async (guest: number, line: string) => runCommand(commandIn(tier.lab.plan.clientNamespace,
    ['busybox', 'nc', '-w', '3', await tier.guestAddress(guest), '6379']), { input: `${line}\r\nQUIT\r\n` }).catch(() => '');
  const untilRedis = (guest: number, line: string, reply: string) => expect.poll(() => redis(guest, line), patiently).toContain(reply);
  const filesWith = async (marker: string) => (await Promise.all([h1, h2].map((machine) =>
    machine.run('grep -rlsF -D skip -f - /var/lib/novacron* /var/log /var/tmp /etc/novacron || [ $? = 1 ]', marker)))).join('');

  it('creates and migrates an encrypted VM, which starts again after a reboot of its host', async () => {
    const marker = newMarker();
    await type(`vm create web --image ${image} --memory 192M --encrypted --host h1`);
    expect(await type('vm show web')).toContain('encrypted');
    await untilRedis(1, `SET marker ${marker}`, '+OK\r\n+OK');
    await type('migrate web --to h2 --downtime-budget 5s --watch');
    const key = await h2.run(`cat ${vms}/web/vault/key`);
    await h2.reboot();
    await untilRedis(1, 'GET marker', marker);
    expect(await filesWith(`${marker}\n${key}`)).toBe('');
    expect(await refusal('vm edit web encrypted=false --restart')).toContain('is encrypted, and stays so');

    // The files of a VM whose deletion did not reach its host.
    await type('vm stop web --grace 0');
    await h2.run(`cp -a ${vms}/web /root/web`);
    await type('vm delete web --yes');
    await h2.run(`mv /root/web ${vms}/web`);
    const [folder] = /\S+\.unclaimed\/web\.\d+/.exec(await type(`vm create web --image ${image} --memory 192M --encrypted --host h2 --no-start`)) ?? [];
    expect(await h2.run(`cat ${vms}/web/vault/key`)).not.toBe(key);
    expect(await h2.run(`ls ${folder}`)).not.toContain('vault');
    for (const wrong of ['web', 'web.1']) expect((await h2.attempt(`novacron-host unlock ${wrong}`)).stderr).toContain('.unclaimed');
    expect(await h2.run(`set -e; novacron-host unlock ${folder}
      qemu-img convert --object secret,id=key,file=${folder}/vault/key \
        --image-opts driver=qcow2,file.filename=${folder}/disks/disk0.img,encrypt.key-secret=key -O qcow2 plain.qcow2
      grep -ao ${marker} plain.qcow2`)).toContain(marker);
  }, testMsMax);

  it('isolates a project, opens a port, and explains both', async () => {
    await h1.run(`echo '{name: db, memory: 192M, disks: [{sourceImage: ${image}}]}' >small.yaml
      echo '{name: db, project: shop, firewall: {}, memory: 192M, disks: [{sourceImage: ${image}}]}' >db.yaml`);
    await type('template set small small.yaml');
    await type(`project create shop --ranges 198.18.1.96/27,198.18.1.128/25,2001:db8:0:1::/80 --segments default --templates small`);
    expect(await refusal(`project create bank --ranges 198.18.1.96/28 --segments default`)).toContain('shop');
    await type('vm create --spec db.yaml --host h1');
    await type("firewall set admin --allow 'tcp 22 from 198.51.100.0/24' --allow 'icmp from any'");
    await type("firewall set database --allow 'tcp 6379 from 198.18.1.2'");
    expect(await refusal("firewall set database --allow 'tcp 99999 from any'")).toContain('input/invalid');
    await type('firewall project shop --rule-sets admin');
    await type("vm edit db 'firewall.ruleSets=[database]'");
    await untilRedis(2, 'PING', 'PONG');
    expect(await type('firewall explain 198.18.1.2 db tcp/6379')).toMatch(/^allowed.*rule set database/s);
    await type("vm edit db 'firewall={}'");
    await expect.poll(() => redis(2, 'PING'), patiently).toBe('');
    expect(await type('firewall explain 198.18.1.2 db tcp/6379')).toMatch(/^dropped/);
    await type("vm edit db 'firewall.ruleSets=[database]'");
    expect(await type('firewall list')).toContain('tcp 6379 from 198.18.1.2');
  }, testMsMax);

  it('limits the CPU time of a running VM, also after a migration', async () => {
    const limitsOn = (machine: Machine) => machine.run(
      `systemctl show -p CPUQuotaPerSecUSec -p CPUWeight $(ps -o unit= $(pgrep -nf '^[^ ]*qemu-system.*/vms/db/')) | sort`);
    await type('vm edit db cpuLimit=1.5 cpuWeight=50');
    const limits = await limitsOn(h1);
    expect(limits).toMatch(/^CPUQuotaPerSecUSec=1\.50*s\nCPUWeight=50/);
    await type('migrate db --to h2 --downtime-budget 5s --watch');
    expect(await limitsOn(h2)).toBe(limits);
  }, testMsMax);

  it('converts a VM of a project that requires encryption, after a cancelled attempt', async () => {
    const marker = newMarker();
    await untilRedis(2, `SET marker ${marker}`, '+OK\r\n+OK');
    await type('project set shop --encryption required');
    await h1.run('sed s/db,/other,/ db.yaml >other.yaml');
    expect(await refusal('vm create --spec other.yaml')).toContain('encrypted: true');
    expect(await refusal('vm edit db encrypted=true')).toContain('add --restart');

    // A slow copy: qemu-img's own rate limit.
    await h2.run(`mv /usr/bin/qemu-img /usr/bin/qemu-img.real; cat >/usr/bin/qemu-img; chmod 755 /usr/bin/qemu-img`,
      '#!/bin/sh\n[ "$1" != convert ] || set -- "$@" -r 100k\nexec qemu-img.real "$@"\n');
    const edit = h1.attempt('novacron vm edit db encrypted=true --restart >edit.log 2>&1');
    await expect.poll(() => h1.run('cat edit.log'), patiently).toMatch(/encrypting disk0: \d+ %/);
    const { running } = await h1.novacron<{ running: { id: string; kind: string }[] }>('task list');
    await type(`task cancel ${running.find(({ kind }) => kind === 'editVm')?.id}`);
    await edit;
    console.info(await h1.run('cat edit.log'));
    await h2.run('mv /usr/bin/qemu-img.real /usr/bin/qemu-img');
    await untilRedis(2, 'GET marker', marker);
    expect(await filesWith(marker)).toContain('disk0.img');

    await type('vm edit db encrypted=true --restart');
    await untilRedis(2, 'GET marker', marker);
    expect(await filesWith(marker)).toBe('');
    for (const machine of [h1, h2]) expect(await machine.failedUnits()).toEqual([]);
  }, testMsMax);
});
