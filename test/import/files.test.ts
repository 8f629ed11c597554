/** The files of an import and of `image add`, with the real qemu-img and without a cluster. */
import { execFileSync, spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  copyFileSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync,
  truncateSync, writeFileSync,
} from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { pack, type Header } from 'tar-stream';
import { afterEach, beforeEach, expect, it } from 'vitest';
import type { VmResult } from '../../client/lifecycle.ts';
import { imagesOf } from '../../client/vm-import/images.ts';
import { importVm, type ImportVmOptions } from '../../client/vm-import/imports.ts';
import type { VmSpecInput } from '../../contracts/input/vm-request.ts';
import { mib } from '../../contracts/units.ts';
import { describeWith, missingPrograms } from '../support/lab-needs.ts';
import { contextWithImages } from './local-host.ts';

describeWith('files of foreign VMs', missingPrograms('qemu-img', 'qemu-io'), () => {
  let root: string;
  const data = randomBytes(mib);
  const at = (name: string): string => join(root, 'vm', name);
  const qemuImg = (...args: string[]) => execFileSync('qemu-img', args, { cwd: at('') });
  const context = contextWithImages(() => join(root, 'images'));
  const ovf = readFileSync(join(import.meta.dirname, 'samples/appliance.ovf'), 'utf8');

  /** Returns the content of the first disk, and the UEFI variables, as the host would get them. */
  async function imported(file: string, options: ImportVmOptions = {}): Promise<Buffer[]> {
    const found: Buffer[] = [];
    await importVm(context, { create: async ({ disks, sourceState }: VmSpecInput) => {
      qemuImg('convert', '-O', 'raw', disks?.[0]?.sourceImage ?? '', '../result');
      const { variablesPath } = (sourceState ?? {}) as { variablesPath?: string };
      found.push(readFileSync(at('../result')), ...variablesPath ? [readFileSync(variablesPath)] : []);
      return {} as VmResult;
    } }, at(file), options);
    return found;
  }
  const expectData = async (file: string, options?: ImportVmOptions, expected = data): Promise<void> =>
    expect((await imported(file, options))[0]?.equals(expected)).toBe(true);

  function domain(disk: string, format: string, more = ''): string {
    writeFileSync(at('vm.xml'), `<domain><name>a</name><memory>65536</memory><devices><disk><driver type='${format}'/>
      <source file='${disk}'/><target dev='vda'/></disk>${more}</devices></domain>`);
    return 'vm.xml';
  }

  async function ova(members: readonly (readonly [Partial<Header> & { name: string }, string | Buffer])[], descriptor = ovf): Promise<string> {
    const archive = pack();
    for (const [header, content] of [[{ name: 'a.ovf' }, descriptor] as const, ...members]) archive.entry(header, content);
    archive.finalize();
    writeFileSync(at('a.ova'), await buffer(archive));
    return 'a.ova';
  }

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'import-'));
    for (const name of ['vm', 'images']) mkdirSync(join(root, name));
    writeFileSync(at('base.raw'), data);
    writeFileSync(at('../outside.raw'), data);
  });
  afterEach(() => {
    const left = readdirSync(join(root, 'images'));
    rmSync(root, { recursive: true });
    expect(left).toEqual([]);
  });

  it.each(['qcow2', 'vdi', 'vhdx', 'vmdk -o subformat=twoGbMaxExtentSparse', 'vmdk -o subformat=monolithicFlat'],
  )('a disk in %s is found beside the description', async (options) => {
    const [format = ''] = options.split(' ');
    qemuImg('convert', '-O', ...options.split(' '), 'base.raw', 'disk');
    await expectData(domain('/on/another/machine/disk', format));
  });

  it('a backing chain is merged and stays as it was', async () => {
    qemuImg('create', '-f', 'qcow2', '-b', 'base.raw', '-F', 'raw', 'middle');
    execFileSync('qemu-io', ['-c', 'write -P 7 0 512', at('middle')]);
    qemuImg('create', '-f', 'qcow2', '-b', at('middle'), '-F', 'qcow2', 'top');
    const contents = () => ['base.raw', 'middle', 'top'].map((name) => readFileSync(at(name), 'base64'));
    const before = contents();
    await expectData(domain('top', 'qcow2'), {}, Buffer.from(data).fill(7, 0, 512));
    expect(contents()).toEqual(before);
  });

  it.each([['../outside.raw', /outside the allowed folders/], ['nbd://127.0.0.1:1/a', /is a URL/],
    ['json:{}', /is a URL/], ['gone.raw', /no such file/]])('the backing file %s is refused', async (backing, why) => {
    qemuImg('create', '-u', '-f', 'qcow2', '-b', backing, '-F', 'raw', 'top', '1M');
    await expect(imported(domain('top', 'qcow2'))).rejects.toThrow(why);
  });

  it('an overlay is refused if only the domain names its backing file', async () => {
    qemuImg('create', '-f', 'qcow2', 'top', '1M');
    await expect(imported(domain('base.raw', 'raw', `<disk><driver type='qcow2'/><source file='top'/><target dev='vdb'/>
      <backingStore><source file='base.raw'/></backingStore></disk>`))).rejects.toThrow(/only its domain names/);
  });

  it('a backing file that is its own is refused', async () => {
    qemuImg('create', '-f', 'qcow2', 'top', '1M');
    qemuImg('rebase', '-u', '-b', './top', '-F', 'qcow2', 'top');
    await expect(imported(domain('top', 'qcow2'))).rejects.toThrow(/loop/);
  });

  it('a file outside the allowed folders is read only with consent, by whatever name', async () => {
    symlinkSync('../outside.raw', at('link'));
    writeFileSync(at('d.vmdk'), 'version=1\ncreateType="monolithicFlat"\nRW 2048 FLAT "../outside.raw" 0\n');
    for (const [disk, format] of [[at('../outside.raw'), 'raw'], ['link', 'raw'], ['d.vmdk', 'vmdk']] as const) {
      await expect(imported(domain(disk, format))).rejects.toThrow(/outside the allowed folders/);
      await expectData('vm.xml', { allow: [root] });
    }
  });

  it('a missing disk, a disguised one and a device that we lack are refused by name', async () => {
    await expect(imported(domain('gone', 'raw'))).rejects.toThrow(/gone: there is no such file.*--source vda=FILE/);
    const second = "<disk><source file='/b/base.raw'/><target dev='vdb'/></disk>";
    await expect(imported(domain('/a/base.raw', 'raw', second))).rejects.toThrow(/would also be vda/);
    qemuImg('create', '-f', 'qcow2', 'disguised', '1M');
    await expect(imported(domain('disguised', 'raw'))).rejects.toThrow(/declared as raw but looks like qcow2/);
    writeFileSync(at('vm.xml'), readFileSync(at('vm.xml'), 'utf8').replace("<driver type='raw'/>", ''));
    await expect(imported('vm.xml')).rejects.toThrow(/declared as raw/);
    await expect(imported(domain('base.raw', 'raw', "<hostdev type='pci'/>"))).rejects.toThrow(/hostdev pci.*--leave-out/);
    await expectData('vm.xml', { leaveOut: true });
  });

  it('a disk that QEMU has open is refused', async () => {
    const user = spawn('qemu-io', ['-f', 'raw', at('base.raw')]);
    await once(user.stdout, 'data');
    await expect(imported(domain('base.raw', 'raw')).finally(() => user.kill())).rejects.toThrow(/in use/);
  });

  it("Proxmox's UEFI variables lose their format and padding", async () => {
    qemuImg('convert', '-O', 'qcow2', 'base.raw', 'vm-1-disk-1.qcow2');
    copyFileSync(at('base.raw'), at('vm-1-disk-0.raw'));
    writeFileSync(at('1.conf'), 'bios: ovmf\nefidisk0: a:1/vm-1-disk-1.qcow2,efitype=4m\nvirtio0: a:vm-1-disk-0\n');
    expect((await imported('1.conf'))[1]?.equals(data.subarray(0, 540_672))).toBe(true);
  });

  it('an OVA may hold a compressed disk', async () => {
    qemuImg('convert', '-O', 'vmdk', 'base.raw', 'disk');
    await expectData(await ova([[{ name: 'disk1.vmdk' }, gzipSync(readFileSync(at('disk')))]],
      ovf.replace('ovf:href', 'ovf:compression="gzip" ovf:href')));
  });

  it.each<[readonly (readonly [Partial<Header> & { name: string }, string | Buffer])[], RegExp, string?]>([
    [[[{ name: '../escaped' }, 'a']], /outside the archive/],
    [[[{ name: '/escaped' }, 'a']], /outside the archive/],
    [[[{ name: 'disk1.vmdk', type: 'symlink', linkname: '../../../outside.raw' }, '']], /is a symlink/],
    [[[{ name: 'a.ovf' }, ovf]], /a.ovf twice/],
    [[], /disk1.vmdk: there is no such file/],
    [[], /outside the allowed folders/, ovf.replace('disk1.vmdk', '../../../outside.raw')],
    [[], /is a URL/, ovf.replace('disk1.vmdk', 'http://127.0.0.1:1/a')],
    [[[{ name: 'disk1.vmdk' }, 'a'], [{ name: 'a.mf' }, `SHA1(disk1.vmdk)= ${'0'.repeat(40)}\n`]], /SHA1 digest in a.mf/],
    [[[{ name: 'disk1.vmdk' }, 'a']], /cut off: 1 of 9/, ovf.replace('ovf:href', 'ovf:size="9" ovf:href')],
  ])('bad archive %# is refused by name', async (members, why, descriptor) => {
    await expect(imported(await ova(members, descriptor))).rejects.toThrow(why);
  });

  it('a truncated archive and a cancelled import leave nothing', async () => {
    await ova([[{ name: 'disk1.vmdk' }, data]]);
    await expect(imported('a.ova', { signal: AbortSignal.abort() })).rejects.toMatchObject({ code: 'migration/cancelled' });
    truncateSync(at('a.ova'), mib / 2);
    await expect(imported('a.ova')).rejects.toThrow(/archive is cut off/);
  });

  it('an image is added only whole, listed and deleted', async ({ onTestFinished }) => {
    const server = createServer(({ url }, response) => response.writeHead(url === '/a.iso' ? 200 : 404).end(data));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const [images, checksum] = [imagesOf(context), createHash('sha256').update(data).digest('hex')];
    await expect(images.add(`${url}/a.iso`)).rejects.toThrow(/--checksum/);
    await expect(images.add(`${url}/a.iso`, { checksum: '0'.repeat(64) })).rejects.toThrow(checksum);
    await expect(images.add(`${url}/b?token=1`, { checksum })).rejects.toThrow(/\/b: HTTP status 404$/);
    await expect(images.add(at('base.raw'), { name: '../a' })).rejects.toThrow(/choose a name/);
    await expect(images.add(at(await ova([])))).rejects.toThrow(/vm import/);
    const added = [await images.add(`${url}/a.iso`, { checksum }), await images.add(at('base.raw'))];
    await expect(images.add(at('base.raw'))).rejects.toThrow(/exists/);
    expect(await images.list()).toEqual(added);
    for (const { name } of added) await images.delete(name);
  });
});
