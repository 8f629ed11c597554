/**
 * Guests with every optional device at once, through a live migration, an offline one, a restore
 * and a failover. docs/reference/vm-hardware.md reports what is run here.
 */
import { randomBytes } from 'node:crypto';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { connect as connectSocket } from 'node:net';
import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { connect, type NovaCron } from '../../client/index.ts';
import { vmName } from '../../contracts/identity.ts';
import type { VmSpecInput } from '../../contracts/input/vm-request.ts';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { imageDirectory } from '../../lab/compose.ts';
import { powerOff, powerOn } from '../../lab/faults/inject/power.ts';
import { sharedDisk } from '../../lab/volumes.ts';
import { buildDeviceGuest, inGuest, tpmSecret } from '../support/device-guest.ts';
import { describeWith, missingForLab, missingPrograms } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import { ProtectStage, repositoryName } from '../support/protect-stage.ts';

const uuid = '0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30';
const machine = {
  memory: '256M', uuid, cpuModel: 'qemu64', cpuTopology: { cores: 2 }, cpuFlags: ['+aes', '-cx16'],
  hyperv: true, clock: 'localtime', screen: true, rng: true, balloon: true, watchdog: true,
} satisfies Partial<VmSpecInput>;
const cards = (...models: readonly ('e1000' | 'e1000e' | 'rtl8139' | 'vmxnet3' | 'virtio')[]) =>
  models.map((model) => ({ model, mtu: 1400 }));
const size = 8 * mib;
const volumes = ['scsi', 'sata', 'ide', 'nvme', 'cd'].map((name) => ({ name, sizeBytes: size, vm: 'kept' }));

const disks = '$(ls /dev/vd? /dev/sd? /dev/nvme?n1 2>/dev/null)';
/** Prints the hardware as the guest's drivers see it, and uses the RNG and the CD-ROMs. */
const survey = `sleep 2; cat /sys/class/dmi/id/product_uuid
  grep -E 'physical id|cpu cores' /proc/cpuinfo | sort -u | tr -d '\\t'
  grep -m1 flags /proc/cpuinfo | grep -owE 'aes|cx16'
  for one in /sys/bus/pci/devices/* /sys/bus/virtio/devices/*; do basename $(readlink $one/driver || echo none); done | sort | xargs
  cat /sys/class/net/eth*/mtu | sort -u | xargs; grep -o 'USB Tablet' /proc/bus/input/devices
  head -c 16 /dev/hwrng | wc -c; cat /sys/class/misc/hw_random/rng_available | grep -o virtio_rng
  for cd in /dev/sr?; do dd if=$cd bs=64k count=1 iflag=direct 2>/dev/null | md5sum; done`;
const stamp = (text: string): string =>
  `for disk in ${disks}; do echo ${text} | dd of=$disk conv=fsync 2>/dev/null; done`;
const stamps = `for disk in ${disks}; do dd if=$disk bs=4k count=1 iflag=direct 2>/dev/null | head -1; done | xargs`;
const bootId = 'cat /proc/sys/kernel/random/boot_id';
/** Writes every disk and reads it back by DMA, until /stop exists. */
const diskLoad = `(while [ ! -e /stop ]; do for disk in ${disks}; do
    head -c 65536 /dev/urandom >/block; dd if=/block of=$disk bs=64k seek=1 oflag=direct 2>/dev/null
    dd if=$disk bs=64k skip=1 count=1 iflag=direct 2>/dev/null | cmp -s - /block && echo good || echo bad
  done; sleep 0.2; done) >/load 2>&1 </dev/null &`;

describeWith('guests with every device', [...missingForLab(), ...missingPrograms('swtpm')], () => {
  let stage: MoveStage;
  let protect: ProtectStage;
  let client: NovaCron;
  let boot: Awaited<ReturnType<typeof buildDeviceGuest>>;
  let iso: string;
  const bootAt = (octet: number) => ({ ...boot, commandLine: `${boot.commandLine} octet=${octet}` });
  const pathsOf = (vm: string, host: number) => protect.paths(stage.lab.host(host), vmName(vm));

  async function expectVnc(vm: string, host: number): Promise<void> {
    const socket = connectSocket(pathsOf(vm, host).vncSocket);
    expect(String(await once(socket, 'data'))).toBe('RFB 003.008\n');
    socket.destroy();
  }

  async function backUp(vm: string): Promise<void> {
    await protect.run('protect', vm, '--to', repositoryName);
    await protect.untilNextPoint(vmName(vm));
  }

  async function restoreAsCopy(vm: string): Promise<void> {
    await client.vms.stop(vm, { grace: 0 });
    await client.restores.restore(vm, { point: 'latest', as: `${vm}-copy` });
    await client.restores.connect(`${vm}-copy`);
  }

  async function discard(...vms: string[]): Promise<void> {
    for (const vm of vms) await client.vms.stop(vm, { grace: 0 }).catch(() => undefined);
  }

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, volumes });
    protect = await ProtectStage.on(stage);
    client = await connect({ config: stage.services.operatorConfigPath });
    boot = await buildDeviceGuest(imageDirectory(stage.lab));
    iso = join(imageDirectory(stage.lab), 'random.iso');
    writeFileSync(iso, randomBytes(mib));
  }, 4 * stageMsMax);
  afterAll(async () => {
    await client?.close();
    await stage?.lower();
  }, stageMsMax);

  it('keep devices, disks and TPM in a live migration, an offline one and a restore', async ({ onTestFinished }) => {
    onTestFinished(() => discard('full', 'full-copy'));
    const run = (script: string, card = 0) => inGuest(stage.lab, 100 + card, script);
    await client.vms.create({
      name: 'full', ...machine, tpm: true, boot: bootAt(100), nics: cards('e1000', 'virtio', 'e1000e', 'vmxnet3'),
      disks: [{ size, limits: { iops: 20 } }, ...(['scsi', 'sata', 'ide'] as const).flatMap((bus) =>
        [{ size, bus }, { sourceImage: iso, bus, cdrom: true }])],
    }, { host: 'h1' });
    const hardware = await run(survey);
    console.info(hardware);
    for (const part of [uuid, 'cpu cores: 2\nphysical id: 0\naes\n', 'ahci ahci', 'ata_piix', 'e1000 e1000e', 'i6300ESB',
      'virtio_balloon', 'virtio_scsi virtio_scsi', 'vmxnet3', '1400 1500\nUSB Tablet\n16\nvirtio_rng']) {
      expect.soft(hardware).toContain(part);
    }
    const before = await run(`${stamp('first')}; ${tpmSecret.define} >/dev/null
      ${tpmSecret.write('0123456789abcdef')} >/dev/null; watchdog -t 1 -T 60 /dev/watchdog </dev/null >/dev/null 2>&1
      ${diskLoad}\n${bootId}`);
    const expectSame = async (): Promise<void> => {
      expect.soft(await run(survey)).toBe(hardware);
      expect.soft(await run(stamps)).toBe('first first first first');
      expect.soft(await run(tpmSecret.read)).toContain('0123456789abcdef');
    };

    const outcome = await client.migrate('full', { to: 'h2', downtimeBudget: '2s' });
    console.info(JSON.stringify(outcome));
    expect.soft(outcome.warnings).toEqual([]);
    expect.soft(await run('sleep 2; touch /stop; sleep 1; sort -u /load')).toBe('good');
    for (const card of [0, 1, 2, 3]) expect.soft(await run(bootId, card)).toBe(before);
    await expectSame();
    await expectVnc('full', 2);
    // 40 reads at 20 a second.
    const [from = 0, to = 0] = (await run(`cut -d' ' -f1 /proc/uptime
      dd if=/dev/vda of=/dev/null bs=4k count=40 iflag=direct 2>/dev/null; cut -d' ' -f1 /proc/uptime`)).split('\n').map(Number);
    expect.soft(to - from).toBeGreaterThan(1.5);
    await stage.expectClean(stage.lab.host(1), vmName('full'));

    await client.vms.stop('full', { grace: 0 });
    await client.migrate('full', { to: 'h1' });
    await client.vms.start('full');
    await expectSame();

    await backUp('full');
    await restoreAsCopy('full');
    await expectSame();

    // A grown disk continues the history of its points.
    await client.vms.stop('full-copy', { grace: 0 });
    await client.vms.edit('full', { 'disks.disk0.size': '16M' });
    await client.vms.start('full');
    await backUp('full');
    const [newest] = await protect.points(vmName('full'));
    expect(newest).toMatchObject({ disks: { disk0: 2 * size }, spec: { disks: expect.arrayContaining([
      expect.objectContaining({ name: 'disk0', sizeBytes: 2 * size })]) } });
  }, 2 * stageMsMax);

  it('keep Secure Boot, which refuses an untrusted loader after the CD-ROM was tried', async ({ onTestFinished }) => {
    onTestFinished(() => discard('secure', 'secure-copy'));
    const [folder, image] = ['esp', 'esp.raw'].map((name) => join(imageDirectory(stage.lab), name)) as [string, string];
    mkdirSync(join(folder, 'EFI/BOOT'), { recursive: true });
    copyFileSync(boot.kernel, join(folder, 'EFI/BOOT/BOOTX64.EFI'));
    await runCommand(['qemu-img', 'convert', '-f', 'vvfat', '-O', 'raw', `fat:${folder}`, image]);
    const expectRefusal = async (vm: string, host: number): Promise<void> => {
      const said = await until('the firmware refuses', () => {
        const text = readFileSync(pathsOf(vm, host).serialLog, 'latin1');
        return /Access Denied|Security Violation/.test(text) ? text : null;
      }, 60_000);
      expect(said).toMatch(/failed to load Boot\d+ "UEFI QEMU DVD-ROM[^]*(Access Denied|Security Violation)/);
    };
    await client.vms.create({
      name: 'secure', memory: '256M', tpm: true, nics: [], boot: { firmware: 'uefi', secureBoot: true, order: ['cd', 'root'] },
      disks: [{ name: 'root', sourceImage: image }, { name: 'cd', sourceImage: iso, cdrom: true }],
    }, { host: 'h1' });
    await expectRefusal('secure', 1);
    expect((await client.migrate('secure', { to: 'h2' })).warnings).toEqual([]);
    await backUp('secure');
    await client.vms.stop('secure', { grace: 0 });
    await client.restores.restore('secure', { point: 'latest', as: 'secure-copy', host: 'h1' });
    await expectRefusal('secure-copy', 1);
  }, 2 * stageMsMax);

  it('keep their devices in a failover and a restore; NVMe refuses a live migration', async () => {
    const run = (script: string) => inGuest(stage.lab, 120, script);
    await client.vms.create({
      name: 'kept', ...machine, boot: bootAt(120), failover: 'automatic', nics: cards('rtl8139', 'e1000', 'e1000e', 'vmxnet3'),
      disks: volumes.map(({ name }) => ({ ...sharedDisk({ name, sizeBytes: size }), name,
        ...name === 'cd' ? { cdrom: true } : { bus: name as 'scsi', limits: { iops: 1000 } } })),
    }, { host: 'h1' });
    const hardware = await run(survey);
    expect.soft(hardware).toMatch(/8139cp .* nvme/);
    await run(stamp('kept'));
    await expect.soft(client.migrate('kept', { to: 'h2' })).rejects.toMatchObject(
      { code: 'preflight/layout', detail: expect.stringContaining('QEMU cannot migrate NVMe') });

    await powerOff(stage.lab, stage.lab.host(1));
    await until('the failover', async () => ((await stage.entry(vmName('kept'))).owner === 'h2' ? true : null), 60_000);
    expect.soft([await run(survey), await run(stamps)]).toEqual([hardware, 'kept kept kept kept']);
    await expectVnc('kept', 2);

    await backUp('kept');
    await restoreAsCopy('kept');
    expect.soft([await run(survey), await run(stamps)]).toEqual([hardware, 'kept kept kept kept']);
    const before = await run(`${bootId}; watchdog -t 100 -T 2 /dev/watchdog </dev/null >/dev/null 2>&1`);
    await until('the watchdog resets the guest', async () => (await run(`sleep 1; ${bootId}`) === before ? null : true), 90_000);
    await powerOn(stage.lab, stage.lab.host(1));
  }, 2 * stageMsMax);
});
