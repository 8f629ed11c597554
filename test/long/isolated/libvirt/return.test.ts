/**
 * Fencing and the way back on installed machines with Debian 13's libvirt. The domain has UEFI and a
 * TPM, and runs only its firmware: QEMU's monitor writes to its disks.
 */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import type { RecoveryRow } from '../../../../contracts/recovery/recovery.ts';
import { runCommand } from '../../../../lab/command.ts';
import {
  addRepository, guardState, imagePath, libvirtMachines, succeed, tracesOn, untilLost,
} from '../../../../lab/libvirt/machines.ts';
import { FastTier } from '../../../../lab/machines/fast-tier.ts';
import type { Machine } from '../../../../lab/machines/machine.ts';
import { describeWith, missingForLab } from '../../../support/lab-needs.ts';
import { diskXml } from '../../../support/libvirt-stage.ts';

const patiently = { timeout: 180_000, interval: 1_000 };
const long = { timeout: 900_000 };
const uuid = '0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30';
const [rawPath, cdPath] = ['/srv/disks/data.raw', '/var/lib/libvirt/images/cd.iso'];
const sharedPath = '/mnt/images/web.qcow2';
const stateFiles = `/var/lib/libvirt/qemu/nvram/db_VARS.fd /var/lib/libvirt/swtpm/${uuid}/tpm2/tpm2-00.permall`;
const xml = `<domain type='qemu'><name>db</name><uuid>${uuid}</uuid><title>its own title</title><memory unit='MiB'>128</memory>
  <os><type machine='q35'>hvm</type><loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader>
    <nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'/></os><features><acpi/></features>
  <cpu mode='custom' check='none'><model>qemu64</model></cpu>
  <devices>${diskXml('vda', 'virtio', imagePath, 'qcow2')}${diskXml('vdb', 'virtio', rawPath, 'raw')}
    ${diskXml('sda', 'sata', cdPath, 'raw', 'cdrom')}<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm></devices></domain>`;

const define = (host: Machine) => host.run(`mkdir -p /srv/disks; qemu-img create -f qcow2 ${imagePath} 64M
  head -c 16M /dev/urandom >${rawPath}; head -c 2M /dev/urandom >${cdPath}; cat >db.xml
  virsh define db.xml; virsh autostart db; virsh start db`, xml);
const smallXml = (name: string, disk: string) => `<domain type='qemu'><name>${name}</name><memory unit='MiB'>128</memory>
  <os><type machine='pc'>hvm</type></os><devices>${disk}</devices></domain>`;
const defineSmall = (host: Machine, name: string, disk: string) =>
  host.run(`cat >one.xml; virsh define one.xml; virsh start ${name}`, smallXml(name, disk));
const state = async (host: Machine, name = 'db') => (await host.run(`virsh domstate ${name}`)).trim();
const write = (host: Machine, pattern: number, name = 'db') => host.run(`for command in 'write -P ${pattern} 1M 64k' flush; do
  virsh qemu-monitor-command ${name} --hmp "qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend \\"$command\\""; done`);
const holds = async (host: Machine, pattern: number, image = `-f qcow2 ${imagePath}`) =>
  (await host.attempt(`qemu-io -r -U -c 'read -P ${pattern} 1M 64k' ${image}`)).code === 0;
type Point = { readonly branch: string; readonly sequence: number };
const backUp = async (control: Machine, name = 'db') =>
  (await succeed<{ point: Point }>(control, `backup ${name}`)).point;
const restore = ({ branch, sequence }: Point, name = 'db') => `restore ${name} --point ${branch}/${sequence} --yes --wait`;
const migrate = (from: Machine, to: Machine) => from.run(`virsh migrate --live --persistent --unsafe web \\
  'qemu+unix:///system?socket=/media/${to.name}.sock' tcp://${to.address}`);
const refusal = async (host: Machine, command = 'virsh start db') => (await host.attempt(command)).stderr;
const recover = async (control: Machine, words: string) =>
  (await succeed<{ vms: [RecoveryRow] }>(control, `recover ${words}`)).vms[0];
const writePlan = (control: Machine, host = control.name) =>
  control.run('cat >plan.json', JSON.stringify({ name: 'db', repository: 'backups', host, vms: [{ name: 'db' }] }));
const salvaged = async (control: Machine) => /salvage-h2/.test(await control.run('find /mnt/backups -type d'));

describeWith('a domain on a host of the same site', missingForLab(), () => {
  let tier: FastTier;
  let h1: Machine;
  let h2: Machine;
  beforeAll(async () => {
    tier = await FastTier.raise(await libvirtMachines());
    [h1, h2] = [tier.machine(1), tier.machine(2)];
    await Promise.all([tier.formCluster(), define(h2)]);
    await Promise.all([addRepository(h1), writePlan(h1), write(h2, 1)]);
  }, 1_800_000);
  afterAll(() => tier?.lower());

  it('gets a hook that was shown first, and no lease', long, async () => {
    const protect = 'novacron protect --libvirt db --host h2 --to backups';
    expect(await h1.run(`${protect} --plan`)).toContain('/etc/libvirt/hooks/qemu.d/novacron');
    expect(await tracesOn(h2)).toEqual([]);
    await h1.run(protect);
    expect(await guardState(h2)).toBe('current');
    expect((await h1.attempt('novacron protect db --fencing witness')).code).not.toBe(0);
  });

  it('restarts without the runner, but after a boot only once the repository has answered', long, async () => {
    await h2.run('systemctl disable --now novacron-runner; virsh destroy db; virsh start db');
    await h2.cutPower();
    await h2.boot();
    expect(await state(h2)).toBe('shut off');
    expect(await refusal(h2)).toContain(`touch /run/novacron-libvirt/${uuid}.cleared`);
    await h2.run('systemctl enable --now novacron-runner');
    await expect.poll(() => state(h2), patiently).toBe('running');
    await h2.cutPower();
    await h2.boot();
    await expect.poll(() => state(h2), patiently).toBe('running');
    // libvirt has started it, without a refusal first.
    expect(await h2.run('journalctl --since "$(systemctl show -P UserspaceTimestamp)" -u libvirtd')).not.toContain('Failed to autostart');
  });

  it('is restored in place, and that can be undone', long, async () => {
    const point = await backUp(h1);
    await write(h2, 2);
    expect(await h1.novacron(restore(point))).toMatchObject({ failure: { code: 'libvirt/not-off' } });
    await h2.run('virsh destroy db');
    const { undoPoint } = await succeed<{ undoPoint: Point }>(h1, restore(point));
    expect([await state(h2), await holds(h2, 1)]).toEqual(['running', true]);
    await h2.run('virsh destroy db');
    await succeed(h1, restore(undoPoint));
    expect(await holds(h2, 2)).toBe(true);
  });

  it('is ended and salvaged if it has run on, and comes back with only what differs', long, async () => {
    await succeed(h1, 'backup db');
    await h2.run('systemctl stop novacron-runner');
    await write(h2, 3);
    await untilLost(h1, h2);
    expect(await h1.run('novacron why db || :')).toContain('novacron recover');
    expect(await h1.novacron('recover db --yes')).toMatchObject({ failure: { code: 'recovery/unfenced' } });
    await recover(h1, 'db --fence "it is isolated" --yes');
    await h2.run('systemctl start novacron-runner');
    await expect.poll(() => guardState(h2), patiently).toBe('saved');
    expect([await state(h2), await salvaged(h1), await holds(h2, 3)]).toEqual(['shut off', true, true]);
    expect(await refusal(h2)).toContain('db was recovered elsewhere');
    expect((await recover(h1, 'plan.json --libvirt h2 --prefetch')).reused?.changedBytes).toBe(64 << 10);
    expect(await h1.novacron('recover plan.json --libvirt h2')).toMatchObject({ failure: { code: 'input/invalid' } });
    expect(await h1.novacron('recover plan.json --libvirt h3')).toMatchObject({ failure: { code: 'host/unknown' } });
    await succeed(h1, 'handover plan.json --grace 0');
    await recover(h1, 'db --libvirt h2 --prefetch');
    await h2.run(`qemu-io -c 'write -P 9 1M 64k' ${imagePath}`);
    const { reused, libvirt } = await recover(h1, 'db --libvirt h2');
    expect([libvirt?.uuid, reused?.changedBytes, await state(h2), await holds(h2, 2)]).toEqual([uuid, 64 << 10, 'running', true]);
    await succeed(h1, 'backup db');
  });

  it('is not handed over without all its disks, nor restored over those of another domain', long, async () => {
    await h2.run(`qemu-img create /srv/disks/scratch.raw 2M; cat >one.xml; virsh attach-device db one.xml --config; virsh destroy db`,
      diskXml('vdc', 'virtio', '/srv/disks/scratch.raw', 'raw').replace('</disk>', '<transient/></disk>'));
    const unfit = (detail: string) => ({ failure: { code: 'libvirt/unfit', detail: expect.stringContaining(detail) as string } });
    expect(await h1.novacron('handover plan.json --grace 0')).toMatchObject(unfit('vdc is transient'));
    await h2.run('virsh detach-disk db vdc --config; cat >one.xml; virsh define one.xml', smallXml('heir', diskXml('vda', 'virtio', rawPath, 'raw')));
    expect(await h1.novacron(restore(await backUp(h1)))).toMatchObject(unfit('a disk of the domain heir'));
    await h2.run('virsh undefine heir; virsh start db');
  });

  it('is handed over, and rebuilt with its XML, UEFI variables and TPM on a host that has lost it', long, async () => {
    await write(h2, 4);
    await succeed(h1, 'handover plan.json --grace 0');
    expect(await refusal(h2)).toContain('recovered elsewhere');
    const describe = `virsh dumpxml db; sha256sum ${stateFiles} ${rawPath} ${cdPath}`;
    const before = await h2.run(describe);
    await h2.run(`virsh undefine db --nvram --tpm; rm -r /srv/disks ${cdPath} /etc/libvirt/hooks/*`);
    expect(await h1.novacron('recover db --libvirt h2')).toMatchObject({ failure: { code: 'libvirt/unfit' } });
    await h2.run(`rm ${imagePath}`);
    await recover(h1, 'db --libvirt h2 --prefetch');
    expect(await h2.run(describe)).toBe(before);
    expect(await refusal(h2)).toContain('recovered elsewhere');
    await recover(h1, 'db --libvirt h2');
    expect([await state(h2), await holds(h2, 4)]).toEqual(['running', true]);
  });

  it('leaves nothing behind after unprotect', long, async () => {
    await succeed(h1, 'backup db');
    await succeed(h1, 'unprotect db');
    expect([await tracesOn(h2), await state(h2)]).toEqual([[], 'running']);
    // QEMU writes its bitmaps to the image only now.
    await h2.run('virsh destroy db');
    expect(await tracesOn(h2)).toEqual([]);
  });

  it('follows `virsh migrate` there and back, and keeps the definition that stays behind off', long, async () => {
    for (const host of [h1, h2]) {
      await host.run(`systemd-run --socket-property=ListenStream=/media/${host.name}.sock \\
        /usr/lib/systemd/systemd-socket-proxyd /run/libvirt/libvirt-sock`);
    }
    await h2.run(`qemu-img create -f qcow2 ${sharedPath} 64M`);
    await defineSmall(h2, 'web', diskXml('vda', 'virtio', sharedPath, 'qcow2'));
    await succeed(h1, 'protect --libvirt web --host h2 --to backups');
    // A target that claims nothing.
    await h1.run('systemctl stop novacron-runner');
    await migrate(h2, h1);
    await expect.poll(() => h2.run('ls /run/novacron-libvirt'), patiently).toContain('.expected');
    expect(await refusal(h2, 'virsh start web')).toContain('web has moved to another host');
    await migrate(h1, h2);
    await expect.poll(() => guardState(h2), patiently).toBe('current');
    await h1.run('systemctl start novacron-runner');
    const points: Point[] = [];
    for (const [from, to] of [[h2, h1], [h1, h2]] as const) {
      await migrate(from, to);
      await write(to, 5 + points.length, 'web');
      await expect.poll(() => Promise.all([guardState(from), guardState(to)]), patiently).toEqual(['left', 'current']);
      expect(await refusal(from, 'virsh start web')).toContain('web has moved to another host');
      points.push(await backUp(h1, 'web'));
      await to.run('virsh destroy web; virsh start web');
    }
    for (const [at, point] of points.entries()) {
      await succeed(h1, `${restore(point, 'web')} --restart --grace 0`);
      expect(await holds(h2, 5 + at, `-f qcow2 ${sharedPath}`)).toBe(true);
    }
  });

  it('fails back to a host that it has left by a migration, and both hosts let go of it', long, async () => {
    const states = () => Promise.all([guardState(h1), guardState(h2)]);
    await migrate(h2, h1);
    await expect.poll(states, patiently).toEqual(['current', 'left']);
    await h1.run('cat >web.json', JSON.stringify({ name: 'web', repository: 'backups', vms: [{ name: 'web' }] }));
    await succeed(h1, 'handover web.json --grace 0');
    await recover(h1, 'web --libvirt h2');
    await backUp(h1, 'web');
    await expect.poll(states, patiently).toEqual(['left', 'current']);
    expect([await state(h2, 'web'), await holds(h2, 6, `-f qcow2 ${sharedPath}`)]).toEqual(['running', true]);
    await h2.run('virsh destroy web');
    await succeed(h1, 'unprotect web');
    expect(await tracesOn(h2)).toEqual([]);
    await expect.poll(() => tracesOn(h1), patiently).toEqual([]);
  });

  it('reads a block device, and overwrites it only once the unit allows that', long, async () => {
    const file = join(tier.media, 'blocks');
    await runCommand(['truncate', '--size=16M', file]);
    const loop = (await runCommand(['losetup', '--find', '--show', file])).trim();
    onTestFinished(async () => void await runCommand(['losetup', '--detach', loop]));
    await runCommand(['cp', '-a', loop, h2.path('/dev/lv')]);
    await defineSmall(h2, 'lv', `<disk type='block'><driver type='raw'/><source dev='/dev/lv'/><target dev='vda'/></disk>`);
    await succeed(h1, 'protect --libvirt lv --host h2 --to backups --raw-disks bitmaps');
    await write(h2, 7, 'lv');
    const running = await backUp(h1, 'lv');
    await h2.run("virsh destroy lv; qemu-io -f raw -c 'write -P 8 1M 64k' /dev/lv");
    const stopped = await backUp(h1, 'lv');
    expect(await h1.novacron(restore(running, 'lv'))).toMatchObject(
      { failure: { code: 'libvirt/unfit', detail: expect.stringContaining('DeviceAllow=/dev/lv rw') as string } });
    expect(await guardState(h2)).toBe('current');
    await h2.run('systemctl edit --stdin novacron-runner; systemctl restart novacron-runner', '[Service]\nDeviceAllow=/dev/lv rw\n');
    for (const [point, pattern] of [[running, 7], [stopped, 8]] as const) {
      await succeed(h1, restore(point, 'lv'));
      expect([await state(h2, 'lv'), await holds(h2, pattern, '-f raw /dev/lv')]).toEqual(['running', true]);
      await h2.run('virsh destroy lv');
    }
    await succeed(h1, 'unprotect lv');
    expect(await tracesOn(h2)).toEqual([]);
  });

  it('loses its hook with the package, and an old copy its autostart', long, async () => {
    await h2.run('virsh autostart db; virsh start db');
    await succeed(h1, 'protect --libvirt db --host h2 --to backups');
    await succeed(h1, 'handover plan.json --grace 0');
    expect(await refusal(h2, 'dpkg --remove $(basename $(readlink -f /opt/novacron))')).toContain('is an old copy');
    expect(await h2.run('ls -A /etc/libvirt/hooks; virsh list --all --autostart --name')).toMatch(/^\s*$/);
  });
});

describeWith('a domain of another site', missingForLab(), () => {
  let tier: FastTier;
  afterAll(() => tier?.lower());

  it('finds the seal before its autostart, and is failed back', { timeout: 1_800_000 }, async () => {
    tier = await FastTier.raise(await libvirtMachines());
    const [standby, main] = [tier.machine(1), tier.machine(2)];
    await Promise.all([standby.run('novacron init'), main.run('novacron init'), define(main)]);
    await addRepository(standby);
    await Promise.all([addRepository(main), writePlan(standby), write(main, 1)]);
    await succeed(main, 'protect --libvirt db --to backups');
    await main.run('systemctl stop novacron-runner');
    await write(main, 2);
    // The power fails while a job is open.
    await main.run(`until virsh domjobinfo db | grep -q None; do sleep 1; done; home=$(echo /var/lib/libvirt/qemu/domain-*-db)
      echo "<domainbackup mode='pull'><server transport='unix' socket='$home/novacron.sock'/><disks>
        <disk name='vda' type='file'><scratch file='$home/novacron.vda'/></disk></disks></domainbackup>" >job.xml
      virsh backup-begin db job.xml`);
    await main.cutPower();
    await expect.poll(() => standby.novacron('recover plan.json --fence "it is off" --yes'), patiently)
      .toMatchObject({ ok: true });
    await main.boot();
    await expect.poll(() => guardState(main), patiently).toBe('saved');
    expect(await main.run('grep -c "starting up libvirt" /var/log/libvirt/qemu/db.log')).toBe('1\n');
    expect(await salvaged(main)).toBe(true);
    await expect.poll(() => main.run("find /var/lib/libvirt -name 'novacron*'"), patiently).toBe('');
    // The guard works without Temporal, which may still be starting.
    await expect.poll(() => main.novacron('status'), patiently).toMatchObject({ ok: true });
    await succeed(standby, 'handover plan.json --grace 0');
    expect(await recover(main, 'db')).toMatchObject({ fencing: 'planned', libvirt: { uuid } });
    expect([await state(main), await holds(main, 1)]).toEqual(['running', true]);
    await succeed(main, 'backup db');
  });
});
