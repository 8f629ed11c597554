/** `protect --libvirt` with a real libvirt, and the small guest with its database. */
import { randomBytes, randomUUID } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { mib } from '../../../contracts/units.ts';
import { buildBootDisk } from '../../../lab/cloud/guest/disk.ts';
import { runCommand } from '../../../lab/command.ts';
import { hostStateDirectory } from '../../../lab/compose.ts';
import { processesOfLab } from '../../../lab/processes.ts';
import type { PointReader } from '../../../lib/repository/point-reader.ts';
import { fingerprintOf } from '../../../runners/host/libvirt/domain-files.ts';
import { describeWith, missingPrograms } from '../../support/lab-needs.ts';
import { diskXml, interfaceXml, LibvirtStage, missingForLibvirt } from '../../support/libvirt-stage.ts';
import { stageMsMax, until } from '../../support/move-stage.ts';

const address = '198.18.1.10';

describeWith('protecting domains that stay on libvirt', [...missingForLibvirt(), ...missingPrograms('grub-mkimage', 'swtpm_setup')], () => {
  let site: LibvirtStage;
  let before: { id: string; xml: string };
  const virsh = (...words: string[]) => site.libvirt.virsh(...words);
  const json = async (...words: string[]) => JSON.parse((await site.lab.ok(...words, '--json')).trim().split('\n').at(-1)!);
  const imageInfo = (name: string) => runCommand(['qemu-img', 'info', '-U', '--backing-chain', site.file(name)]);
  const define = (name: string, devices: string, os = "<type machine='pc'>hvm</type>") =>
    site.define(`<domain type='qemu'><name>${name}</name><memory unit='MiB'>192</memory><os>${os}</os>
      <features><acpi/></features><devices><serial type='null'/>${devices}</devices></domain>`);
  async function withNewest<T>(vm: string, use: (reader: PointReader) => Promise<T>): Promise<T> {
    const reader = await (await site.store()).openPoint((await json('backup', vm)).point);
    return use(reader).finally(() => reader.close());
  }
  const sideFile = async (reader: PointReader, name: string): Promise<Buffer> => {
    await reader.saveFile({ name, path: site.file('side-file') });
    return readFileSync(site.file('side-file'));
  };

  beforeAll(async () => {
    site = await LibvirtStage.raise(1);
    await buildBootDisk(site.file('base.raw'));
    await runCommand(['qemu-img', 'create', '-f', 'qcow2', '-b', site.file('base.raw'), '-F', 'raw', site.file('shop.qcow2')]);
    writeFileSync(site.file('seed.iso'), randomBytes(366 * 1024));
    await define('Shop DB', diskXml('vda', 'virtio', site.file('shop.qcow2'), 'qcow2')
      + diskXml('hdc', 'ide', site.file('seed.iso'), 'raw', 'cdrom') + interfaceXml('52:54:00:12:34:56'));
    await virsh('start', 'Shop DB');
    expect(await site.lab.untilRedis(address, 'SET from libvirt')).toBe('+OK');
    before = { id: await virsh('domid', 'Shop DB'), xml: await virsh('dumpxml', 'Shop DB', '--inactive') };
  }, stageMsMax);
  afterAll(() => site?.lower());

  it('shows a plan, and records nothing for it or for a request that fails', async () => {
    const plan = await site.lab.ok('protect', '--libvirt', 'Shop DB', '--plan');
    console.info(plan);
    expect(plan).toMatch(/Shop DB would be protected as shop-db[^]*vda: qcow2, .* tracked by checkpoints/);
    expect(plan).not.toMatch(/vnet|seclabel|index=/);
    for (const [words, said] of [
      [['--libvirt', 'nothing', '--to', 'offsite'], 'has no domain nothing; it has Shop DB'],
      [['--libvirt', 'Shop DB', '--to', 'nowhere'], 'repository/unknown'], [['--libvirt', 'Shop DB'], 'name a repository'],
      [['--libvirt', 'Shop DB', '--fencing', 'witness'], 'neither a VM nor --fencing'], [['shop-db', '--plan'], 'name a VM, or a domain'], [[], 'name a VM'],
    ] as const) {
      const { code, out, err } = await site.lab.novacron('protect', ...words);
      expect([code === 0, out + err]).toEqual([false, expect.stringContaining(said)]);
    }
    expect(await site.lab.client.vms.list()).toEqual([]);
  });

  it('protects the running domain, and refuses to take it over', async () => {
    console.info(await site.lab.ok('protect', '--libvirt', 'Shop DB', '--to', 'offsite'));
    console.info(await site.lab.ok('vm', 'list'), await site.lab.ok('why', 'shop-db'));
    expect(await site.lab.client.vms.list()).toMatchObject([{ vm: 'shop-db', state: 'libvirt-running', host: 'h1' }]);
    for (const line of ['vm stop VM', 'vm start VM', 'vm reboot VM', 'vm reset VM', 'vm delete VM --yes', 'vm edit VM memory=1G',
      'vm resize VM vda +1G', `vm export VM ${site.file('export')}`, 'vm console VM', 'vm logs VM', 'place VM', 'migrate VM --to h1', 'failover VM --to h1']) {
      const { code, out, err } = await site.lab.novacron(...line.replace('VM', 'shop-db').split(' '));
      expect.soft([line, code === 0, out + err]).toEqual([line, false, expect.stringContaining('vm import')]);
    }
    await site.lab.ok('vm', 'snapshot', 'create', 'shop-db', 'kept');
    expect(await site.lab.ok('vm', 'show', 'shop-db') + await site.lab.ok('owner', 'shop-db')).not.toContain('null');
    expect((await site.import('Shop DB', '--name', 'other')).said).toContain('unprotect VM');
    expect((await site.lab.novacron('protect', 'shop-db', '--group', 'shop')).code).not.toBe(0);
  }, stageMsMax);

  it('stores its XML and its CD-ROM in each point, and goes on by itself', async () => {
    const { sequence } = await withNewest('shop-db', async (reader) => {
      expect(String(await sideFile(reader, 'domain-xml')).trim()).toBe(before.xml);
      const seed = readFileSync(site.file('seed.iso'));
      expect((await reader.read({ disk: 'hdc', offset: 0, length: mib })).equals(Buffer.concat([seed], mib))).toBe(true);
      return reader.point;
    });
    await site.lab.redis(address, 'SET later yes');
    await until('another point', async () => (await json('points', 'shop-db')).points[0].sequence > sequence || null, 60_000);
  }, stageMsMax);

  it('passes a drill', async () => {
    const plan = site.lab.file('plan.yaml', `name: shop\nrepository: offsite\nvms:\n  - name: shop-db\n    checks: [{ tcp: 6379, address: ${address} }]\n`);
    console.info(await site.lab.ok('drill', 'run', plan));
    expect(await site.lab.drillLeftovers()).toEqual([]);
  }, stageMsMax);

  it('leaves the domain as it was, and a point boots on a NovaCron host', async () => {
    await site.lab.ok('backup', 'shop-db');
    await site.lab.ok('unprotect', 'shop-db');
    expect({ id: await virsh('domid', 'Shop DB'), xml: await virsh('dumpxml', 'Shop DB', '--inactive') }).toEqual(before);
    expect(await virsh('dominfo', 'Shop DB')).not.toContain('tainted');
    expect([await virsh('checkpoint-list', 'Shop DB', '--name'), await site.lab.client.vms.list()]).toEqual(['', []]);
    await virsh('destroy', 'Shop DB');
    expect(await imageInfo('shop.qcow2')).not.toContain('bitmaps');
    const { lab } = site.lab.stage;
    expect(readdirSync(join(hostStateDirectory(lab, lab.host(1)), 'libvirt'))).toEqual([]);
    await site.lab.ok('restore', 'shop-db', '--from', 'offsite', '--as', 'copy', '--point', 'latest');
    await site.lab.ok('vm', 'connect', 'copy');
    expect(await site.lab.untilRedis(address, 'GET later')).toBe('yes');
    await site.lab.ok('vm', 'delete', 'copy', '--yes');
    await virsh('undefine', 'Shop DB');
  }, stageMsMax);

  it('protects all domains with their UEFI variables and TPM state, whatever one of them lacks', async () => {
    await runCommand(['qemu-img', 'create', '-f', 'qcow2', site.file('uefi.qcow2'), '16M']);
    await define('uefi', `${diskXml('vda', 'virtio', site.file('uefi.qcow2'), 'qcow2')}<tpm model='tpm-tis'><backend type='emulator' version='2.0'/></tpm>`,
      `<type machine='q35'>hvm</type><loader readonly='yes' type='pflash'>/usr/share/OVMF/OVMF_CODE_4M.fd</loader><nvram template='/usr/share/OVMF/OVMF_VARS_4M.fd'/>`);
    await define('diskless', '');
    await virsh('start', 'uefi', '--paused');
    const { code, out, err } = await site.lab.novacron('protect', '--libvirt-all', '--to', 'offsite');
    expect([code === 0, out + err]).toEqual([false, expect.stringMatching(/diskless is not protected[^]*no disk[^]*uefi is protected/)]);
    await virsh('destroy', 'uefi');
    const uuid = await virsh('domuuid', 'uefi');
    await withNewest('uefi', async (reader) => {
      expect(reader.point).toMatchObject({ consistency: 'stopped', spec: { tpm: true, boot: { firmware: 'uefi' } } });
      for (const [name, path] of Object.entries({
        'firmware-vars': site.libvirt.outside('var/lib/libvirt/qemu/nvram/uefi_VARS.fd'), 'firmware': '/usr/share/OVMF/OVMF_CODE_4M.fd',
        'tpm-state': site.libvirt.outside(`var/lib/libvirt/swtpm/${uuid}/tpm2/tpm2-00.permall`),
      })) expect([name, (await sideFile(reader, name)).equals(readFileSync(path))]).toEqual([name, true]);
    });
    await site.lab.ok('restore', 'uefi', '--as', 'uefi-copy', '--point', 'latest');
    await site.lab.ok('vm', 'delete', 'uefi-copy', '--yes');
    expect(await imageInfo('uefi.qcow2')).toContain('name: novacron-');
    await site.lab.ok('unprotect', 'uefi');
    expect(await imageInfo('uefi.qcow2')).not.toContain('bitmaps');
  }, stageMsMax);

  it.each([['compare', 'raw'], ['bitmaps', 'raw'], ['compare', 'qcow2']])(
    'goes on by a comparison when a transient domain on a block device is created again (%s, %s)', async (rawDisks, format) => {
      const [name, content] = [`transient-${rawDisks}-${format}`, randomBytes(24 * mib)];
      writeFileSync(site.file('content'), content);
      await runCommand(['truncate', '--size', format === 'raw' ? '24M' : '40M', site.file(name)]);
      const device = (await runCommand(['losetup', '--find', '--show', site.file(name)])).trim();
      onTestFinished(async () => void await runCommand(['losetup', '--detach', device]));
      await runCommand(['qemu-img', 'convert', '-f', 'raw', '-O', format, site.file('content'), device]);
      writeFileSync(site.file('transient.xml'), `<domain type='qemu'><name>${name}</name><uuid>${randomUUID()}</uuid>
        <memory unit='MiB'>64</memory><os><type machine='pc'>hvm</type></os><devices><controller type='scsi' model='virtio-scsi'/>
        <disk type='block' device='disk'><driver name='qemu' type='${format}'/><source dev='${device}'/>
        <target dev='sda' bus='scsi'/><alias name='ua-sda'/></disk></devices></domain>`);
      const expectStored = () => withNewest(name, async (reader) => {
        expect((await reader.read({ disk: 'sda', offset: 0, length: content.length })).equals(content)).toBe(true);
        return reader.point;
      });
      const storedBytes = async () => Number.parseInt(await runCommand(['du', '-sb', site.lab.store]), 10);

      await virsh('create', site.file('transient.xml'), '--paused');
      await site.lab.ok('protect', '--libvirt', name, '--to', 'offsite', '--raw-disks', rawDisks);
      await virsh('qemu-monitor-command', name, '--hmp', 'qemu-io -d ua-sda "write -P 7 1M 64k"');
      content.fill(7, mib, mib + 65_536);
      const [{ branch }, bytesBefore] = [await expectStored(), await storedBytes()];
      await virsh('destroy', name);
      await until('its end is seen', async () => (await site.lab.client.vms.get(name)).state === 'libvirt-left' || null, 60_000);
      await runCommand(['qemu-io', '-f', format, '-c', 'write -P 9 2M 64k', device]);
      content.fill(9, 2 * mib, 2 * mib + 65_536);
      await virsh('create', site.file('transient.xml'), '--paused');
      expect([(await expectStored()).branch, await storedBytes() - bytesBefore < 2 * mib]).toEqual([branch, true]);
      await site.lab.ok('unprotect', name);
      await virsh('destroy', name);
      expect(await runCommand(['qemu-img', 'info', '-f', format, device])).not.toContain('bitmaps');
    }, stageMsMax);

  it('makes way for a revert while the domain is off', async () => {
    await runCommand(['qemu-img', 'create', '-f', 'qcow2', site.file('off.qcow2'), '16M']);
    await define('off', diskXml('vda', 'virtio', site.file('off.qcow2'), 'qcow2'));
    await virsh('start', 'off', '--paused');
    await site.lab.ok('protect', '--libvirt', 'off', '--to', 'offsite');
    await virsh('destroy', 'off');
    await site.lab.ok('backup', 'off');
    expect(await imageInfo('off.qcow2')).toContain('name: novacron-');
    await virsh('snapshot-create-as', 'off', 'before');
    await until('the bitmap is gone', async () => !(await imageInfo('off.qcow2')).includes('name: novacron-') || null, 20_000);
    await site.lab.ok('backup', 'off');
    await virsh('snapshot-revert', 'off', 'before');
    await site.lab.ok('unprotect', 'off');
  }, stageMsMax);

  it('notices a write to a block device of a domain that is off', async () => {
    await runCommand(['truncate', '--size', '4M', site.file('volume')]);
    const path = (await runCommand(['losetup', '--find', '--show', site.file('volume')])).trim();
    onTestFinished(async () => void await runCommand(['losetup', '--detach', path]));
    const fingerprint = () => fingerprintOf({ definitionXml: '' }, new Map([['vda', { path, format: 'raw' }]]), 'era');
    const first = await fingerprint();
    await runCommand(['qemu-io', '-r', '-f', 'raw', '-c', 'read 0 4k', path]);
    expect(await fingerprint()).toBe(first);
    await runCommand(['qemu-io', '-f', 'raw', '-c', 'write 0 4k', path]);
    expect(await fingerprint()).not.toBe(first);
  });

  it('ends a comparison for a snapshot that waits for it, and then stores an exact point', async () => {
    const path = site.file('whole.raw');
    await runCommand(['sh', '-c', 'yes | head -c 1G >"$0"', path]);
    await define('whole', diskXml('vda', 'virtio', path, 'raw'));
    await virsh('start', 'whole', '--paused');
    await site.lab.ok('protect', '--libvirt', 'whole', '--to', 'offsite');
    const writers = processesOfLab(site.lab.stage.lab.id).map(({ pid }) => pid)
      .filter((pid) => readFileSync(`/proc/${pid}/comm`, 'utf8').startsWith('novacron-repl'));
    const backup = site.lab.novacron('backup', 'whole');
    await expect.poll(() => virsh('domjobinfo', 'whole'), { timeout: 60_000, interval: 10 }).toContain('Backup');
    // Like a disk that takes minutes to read. libvirt gives the snapshot up after 30 s.
    for (const pid of writers) process.kill(pid, 'SIGSTOP');
    await virsh('snapshot-create-as', 'whole', '--disk-only', '--no-metadata', '--diskspec', `vda,file=${site.file('whole.qcow2')}`)
      .finally(() => writers.forEach((pid) => process.kill(pid, 'SIGCONT')));
    await backup;
    expect(readFileSync(site.lab.stage.lab.logPath('host-h1'), 'utf8')).toContain('has made way for another command');
    await withNewest('whole', async (reader) =>
      expect(String(await reader.read({ disk: 'vda', offset: 1_023 * mib, length: mib }))).toBe('y\n'.repeat(mib / 2)));
    await site.lab.ok('unprotect', 'whole');
    await virsh('destroy', 'whole');
  }, stageMsMax);

  it('makes a long first copy in short jobs, between which a snapshot is taken and libvirtd restarts', async () => {
    const content = randomBytes(160 * mib);
    writeFileSync(site.file('large.raw'), content);
    await runCommand(['qemu-img', 'convert', '-O', 'qcow2', site.file('large.raw'), site.file('large.qcow2')]);
    await define('large', diskXml('vda', 'virtio', site.file('large.qcow2'), 'qcow2'));
    await virsh('start', 'large', '--paused');
    await site.lab.ok('repository', 'add', 'slow', site.lab.file('slow'), '--key-file', site.lab.file('slow.key'), '--bandwidth', '4MB');
    await site.lab.ok('protect', '--libvirt', 'large', '--to', 'slow', '--no-wait');
    await expect.poll(() => virsh('domjobinfo', 'large'), { timeout: 60_000 }).toContain('Backup');
    await virsh('snapshot-create-as', 'large', '--disk-only', '--no-metadata', '--diskspec', `vda,file=${site.file('overlay.qcow2')}`);
    await site.libvirt.restart('TERM');
    expect((await json('points', 'large')).points).toEqual([]);
    const reader = await (await site.store('slow')).openPoint((await json('backup', 'large')).point);
    for (let offset = 0; offset < content.length; offset += 32 * mib) {
      expect((await reader.read({ disk: 'vda', offset, length: 32 * mib })).equals(content.subarray(offset, offset + 32 * mib))).toBe(true);
    }
    await reader.close();
    expect(readFileSync(site.lab.stage.lab.logPath('host-h1'), 'utf8').match(/"vm":"large","state":"copying"/g)).toHaveLength(1);
    await site.lab.ok('unprotect', 'large');
    await virsh('destroy', 'large');
    expect([existsSync(site.file('overlay.qcow2')), await imageInfo('overlay.qcow2')]).toEqual([true, expect.not.stringContaining('bitmaps')]);
  }, stageMsMax);
});
