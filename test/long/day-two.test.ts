/** Changes to running, protected VMs: live edits, snapshots, clones, and a network card's limits. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { imageDirectory } from '../../lab/compose.ts';
import { powerOff, powerOn } from '../../lab/faults/inject/power.ts';
import { sharedDisk } from '../../lab/volumes.ts';
import { buildDeviceGuest, inGuest } from '../support/device-guest.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { stageMsMax, until } from '../support/move-stage.ts';
import { RestoreStage } from '../support/restore-stage.ts';

const bootId = 'cat /proc/sys/kernel/random/boot_id';
const eachDisk = (script: string): string =>
  `for disk in $(ls /sys/block | grep '^[sv]d'); do last=$(($(cat /sys/block/$disk/size) - 1)); ${script}; done`;
/** Writes into the last sector of each disk. */
const stamp = (text: string): string =>
  eachDisk(`echo ${text} | dd of=/dev/$disk seek=$last conv=fsync 2>/dev/null`);
/** Prints each disk's size in MiB and its stamp. */
const stamps = `${eachDisk('echo $disk $(((last + 1) / 2048)) $(dd if=/dev/$disk skip=$last iflag=direct 2>/dev/null | head -1)')} | xargs`;

describeWith('day two', [...missingForLab(), ...missingPrograms('losetup', 'tc')], () => {
  let lab: RestoreStage;
  let boot: Awaited<ReturnType<typeof buildDeviceGuest>>;
  let folder: string, device: string;
  const bootAt = (octet: number) => ({ ...boot, commandLine: `${boot.commandLine} octet=${octet}` });
  const run = (script: string, octet = 100) => inGuest(lab.stage.lab, octet, script);
  const specOf = async (vm: string) => (await lab.stage.entry(vmName(vm))).spec;
  const refusal = async (...args: string[]): Promise<string> => {
    const { code, out, err } = await lab.novacron(...args);
    expect(code).not.toBe(0);
    return out + err;
  };

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'novacron-device-'));
    writeFileSync(join(folder, 'blocks'), '');
    truncateSync(join(folder, 'blocks'), 8 * mib);
    device = execFileSync('losetup', ['--find', '--show', join(folder, 'blocks')], { encoding: 'utf8' }).trim();
    lab = await RestoreStage.raise(2, { volumes: [
      { name: 'lun', vm: 'router', sizeBytes: 8 * mib,
        backend: async () => ({ source: { driver: 'host_device', filename: device } }) }] });
    boot = await buildDeviceGuest(imageDirectory(lab.stage.lab));
  }, 4 * stageMsMax);
  afterAll(async () => {
    await lab?.lower();
    if (device) execFileSync('losetup', ['--detach', device]);
    rmSync(folder, { recursive: true });
  }, stageMsMax);

  it('grows and adds disks and a card while the VM runs and is protected, and then migrates it', async () => {
    await lab.client.vms.create({
      name: 'web', memory: '192M', uuid: '0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30', boot: bootAt(100),
      disks: [{ name: 'root', size: '8M' }, { name: 'logs', size: '8M', bus: 'scsi', format: 'qcow2' }],
    }, { host: 'h1' });
    expect(await refusal('vm', 'snapshot', 'create', 'web', 'first')).toContain('protect VM --to');
    await lab.ok('protect', 'web', '--to', 'offsite');
    const before = await run(`sleep 1; ${stamp('first')}; ${bootId}`);
    await lab.ok('vm', 'snapshot', 'create', 'web', 'first');

    await lab.ok('vm', 'resize', 'web', 'root', '1G');
    await lab.client.vms.edit('web', { 'disks.logs.size': '24M' });
    expect(await run(`sleep 2; echo 1 >/sys/block/sda/device/rescan; ${stamp('grown')}; ${stamps}`)).toBe('sda 24 grown vda 1024 grown');
    const { point } = await lab.client.protections.backup('web');
    expect(point?.changedBytes).toBeLessThan(mib);

    await lab.ok('vm', 'edit', 'web', 'disks.data.size=4M', 'disks.more={size: 2M, bus: scsi}', 'nics.eth1={}');
    await until('the guest has them', async () => await run('ls /dev/vdb /dev/sdb /sys/class/net/eth1 >/dev/null && echo yes') === 'yes' || null, 30_000);
    await run(`ip addr add 198.18.1.101/24 dev eth1; ip link set eth1 up; ${stamp('second')}`);
    expect(await run(bootId, 101)).toBe(before);

    const migration = lab.client.migrate('web', { to: 'h2', downtimeBudget: '2s', bandwidth: '4MB/s' });
    await until('it migrates', async () => (await lab.stage.entry(vmName('web'))).phase === 'preparing' || null, 60_000);
    await expect(lab.client.vms.edit('web', { 'disks.root.size': '2G' })).rejects.toMatchObject({ code: 'migration/open' });
    expect((await migration).warnings).toEqual([]);
    expect([await run(bootId), await run(bootId, 101)]).toEqual([before, before]);
    expect(await run(stamps)).toBe('sda 24 second sdb 2 second vda 1024 second vdb 4 second');
    expect(await lab.ok('vm', 'history', 'web')).toMatch(/4 .*disks\.data[^]*2 .*disks\.root\.sizeBytes +8.* 1.*GiB/);
  }, 2 * stageMsMax);

  it('clones it as it is now, as another machine', async () => {
    await run(stamp('third'));
    expect(await lab.ok('vm', 'clone', 'web', 'twin', '--wait')).toContain('disconnected');
    expect(await refusal('vm', 'clone', 'web', 'twin')).toContain('vm/exists');
    const [original, clone] = [await specOf('web'), await specOf('twin')];
    expect(clone.uuid).not.toBe(original.uuid);
    expect(clone.nics[0]?.macAddress).not.toBe(original.nics[0]?.macAddress);
    await lab.client.vms.edit('twin', { 'boot.commandLine': bootAt(110).commandLine, 'disks.data.size': '5M' }, { restart: true, grace: 0 });
    await lab.client.restores.connect('twin');
    expect(await run(`sleep 1; ${stamps}`, 110)).toMatch(/^sd. \d+ third sd. \d+ third vda 1024 third vdb 5$/);
    await lab.client.vms.delete('twin');
  }, stageMsMax);

  it('reverts it to a snapshot with its earlier disks, and back', async () => {
    const before = await run(bootId);
    expect(await refusal('vm', 'snapshot', 'create', 'web', 'first')).toContain('has a snapshot first');
    expect(await refusal('vm', 'snapshot', 'create', 'web', 'First One')).toContain('a snapshot name');
    expect(await refusal('vm', 'snapshot', 'revert', 'web', 'first')).toContain('--yes');
    expect(await refusal('vm', 'snapshot', 'revert', 'web', 'frist', '--yes')).toContain('has no snapshot frist');
    expect(await run(bootId)).toBe(before);

    const said = await lab.ok('vm', 'snapshot', 'revert', 'web', 'first', '--yes', '--grace', '0', '--wait');
    expect(await run(`sleep 1; ${stamps}`)).toBe('sda 8 first vda 8 first');
    await run(stamp('fourth'));
    await lab.client.snapshots.create('web', 'fourth');
    await lab.client.vms.stop('web', { grace: 0 });
    await lab.ok('restore', 'web', '--point', /--point (\S+) --yes/.exec(said)?.[1] ?? '', '--yes', '--wait');
    expect(await run(`sleep 1; ${stamps}`)).toMatch(/^sd. \d+ third sd. \d+ third vda 1024 third vdb 4 third$/);
    await lab.client.vms.delete('web');
  }, stageMsMax);

  it("keeps a card's limits and further address, and a disk on a block device, in a migration, a failover and a restore", async () => {
    const [further, foreign] = ['52:54:00:aa:00:01', '52:54:00:aa:00:02'];
    const inRouter = (script: string) => run(script, 120);
    const secondsOf = async (script: string): Promise<number> => {
      const uptime = "cut -d' ' -f1 /proc/uptime";
      const lines = (await inRouter(`${uptime}\n${script}\necho; ${uptime}`)).split('\n');
      return Number(lines.at(-1)) - Number(lines[0]);
    };
    /** Whether the guest's second card is answered when it sends from that address. */
    const passes = async (address: string): Promise<boolean> => await inRouter(
      `ip link set eth1 down; ip link set eth1 address ${address}; ip link set eth1 up
       arping -q -c 2 -w 3 -I eth1 198.18.1.2 && echo yes`) === 'yes';
    const expectAll = async (): Promise<void> => {
      // 500 kB at 100 kB/s, less the bucket and the socket's buffer.
      expect.soft(await secondsOf(`: ${'x'.repeat(10_000)}; echo\n`.repeat(50))).toBeGreaterThan(2.5);
      const startedAtMs = Date.now();
      await inRouter("head -c 500000 /dev/zero | tr '\\0' x");
      expect.soft(Date.now() - startedAtMs).toBeGreaterThan(3_000);
      expect.soft([await passes(further), await passes(foreign)]).toEqual([true, false]);
      expect.soft(await inRouter(stamps)).toBe('vda 8 routed');
    };
    await lab.client.vms.create({
      name: 'router', memory: '192M', boot: bootAt(120), failover: 'automatic', nics: [{}, { furtherMacAddresses: [foreign] }],
      disks: [sharedDisk({ name: 'lun', sizeBytes: 8 * mib })],
    }, { host: 'h1' });
    await inRouter(stamp('routed'));
    await lab.ok('vm', 'edit', 'router', 'nics.eth0.limits={send: 100kB/s, receive: 100kB/s}', `nics.eth1.furtherMacAddresses=[${further}]`);
    await expectAll();
    expect((await lab.client.migrate('router', { to: 'h2', downtimeBudget: '2s' })).warnings).toEqual([]);
    await expectAll();
    expect(await runCommand(['ip', '-n', lab.stage.lab.host(1).namespace, 'link', 'show', 'type', 'ifb'])).not.toContain('nq');

    await powerOff(lab.stage.lab, lab.stage.lab.host(2));
    await until('the failover', async () => (await lab.stage.entry(vmName('router'))).owner === 'h1' || null, 60_000);
    await expectAll();
    expect(readFileSync(device).subarray(-512).toString()).toMatch(/^routed/);

    await lab.ok('protect', 'router', '--to', 'offsite');
    await lab.client.restores.clone('router', 'spare', { host: 'h1' });
    await expect(lab.client.restores.connect('spare')).rejects.toThrow(further);
    await lab.client.vms.stop('router', { grace: 0 });
    await lab.client.restores.connect('spare');
    await expectAll();
    await powerOn(lab.stage.lab, lab.stage.lab.host(2));
  }, 3 * stageMsMax);
});
