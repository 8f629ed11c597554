/** Images that are cut off or are none, at each entrance, and sound ones that look like them. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import { afterAll, describe, expect, it } from 'vitest';
import type { ClientContext } from '../../client/context.ts';
import { importImage } from '../../client/image-import.ts';
import { imagesOf } from '../../client/vm-import/images.ts';
import { Staging } from '../../client/vm-import/staging.ts';
import { kib, mib } from '../../contracts/units.ts';
import { findImageProblem } from '../../lib/image/damage.ts';
import { makeDisk } from '../../runners/hypervisor/disk/image.ts';
import { missingForImages } from '../../runners/testing/disk-image-needs.ts';

const lacking = missingForImages();
if (lacking !== null) console.warn(`tests of damaged images are skipped: ${lacking} missing`);

const folder = mkdtempSync(join(tmpdir(), 'novacron-damage-'));
afterAll(() => rmSync(folder, { recursive: true }));
const at = (name: string): string => join(folder, name);
const img = (line: string) => execFileSync('qemu-img', line.split(' '), { cwd: folder });
const page = '<!DOCTYPE html>\n<html><body>Not Found</body></html>\n';
// It compresses, and ends within a block of every format.
const data = Buffer.from(randomBytes(mib + 68 * kib).map((byte) => byte & 15));
writeFileSync(at('plain.raw'), data);

function converted(name: string, options: string): Buffer {
  img(`convert -f raw -O ${options} plain.raw ${name}`);
  return readFileSync(at(name));
}

function problemOf(content: Buffer | string, name = 'disk.img'): Promise<string | null> {
  writeFileSync(at(name), content);
  return findImageProblem(at(name), { name });
}

describe.skipIf(lacking !== null)('an image with tables', () => {
  it.each([
    'qcow2', 'qcow2 -o compat=0.10,cluster_size=4k', 'qcow2 -o extended_l2=on', 'qcow2 -o preallocation=metadata',
    'vmdk', 'vdi', 'vdi -o static=on', 'vpc', 'vhdx -o block_size=1M',
  ])('needs the last byte of its data: %s', async (options) => {
    const whole = converted('whole', options);
    expect(await problemOf(whole)).toBeNull();
    const end = whole.lastIndexOf(data.subarray(-64)) + 64;
    for (const length of [end - 1, end - 512, end - 512 * kib, 600, 100]) {
      truncateSync(at('whole'), length);
      expect(await findImageProblem(at('whole'), {}), `${length} bytes`).toContain('cut off');
    }
  });

  it.each(['qcow2 -c', 'qcow2 -c -o compression_type=zstd', 'vmdk -o subformat=streamOptimized'])(
    'needs its compressed data, but no padding: %s', async (options) => {
      const whole = converted('whole', options);
      const end = whole.findLastIndex((byte) => byte !== 0);
      expect(await problemOf(whole)).toBeNull();
      expect(await problemOf(whole.subarray(0, end + 4))).toBeNull();
      expect(await problemOf(whole.subarray(0, end - 20))).toContain('cut off');
    });

  it('needs the footer of a stream as VMware writes it, and of a fixed VHD', async () => {
    const body = converted('whole', 'vmdk -o subformat=streamOptimized');
    const stream = Buffer.concat(
      [body, Buffer.alloc(512).fill(3, 12, 13), body.subarray(0, 512), Buffer.alloc(512)]).fill(0xff, 56, 64);
    for (const whole of [stream, converted('whole', 'vpc -o subformat=fixed')]) {
      expect(await problemOf(whole, 'disk.vhd')).toBeNull();
      expect(await problemOf(whole.subarray(0, -4096), 'disk.vhd')).toContain('cut off');
    }
  });

  it.each(['1M', '1G'])('may end within a cluster after growing to %s', async (size) => {
    img('create -f qcow2 -o preallocation=metadata grown 1000K');
    img(`resize grown ${size}`);
    expect(await findImageProblem(at('grown'), {})).toBeNull();
  });
});

describe('a raw image', () => {
  function mbr(type = 0x83): Buffer {
    const disk = Buffer.from(data).fill(0, 0, 32 * kib).fill(type, 450, 451);
    disk.writeUInt32LE(64, 454);
    disk.writeUInt32LE(mib / 512 - 64, 458);
    return disk.fill('55aa', 510, 512, 'hex');
  }
  function gpt(): Buffer {
    const disk = mbr(0xee).fill(0xff, 458, 462).fill('EFI PART', 512, 520).fill(1, 1024, 1040);
    for (const [offset, value] of [[584, 2], [592, 128], [596, 128], [1056, 64], [1064, mib / 512 - 1]] as const) {
      disk.writeUInt32LE(value, offset);
    }
    disk.writeUInt32LE(crc32(disk.subarray(1024, 17 * kib)), 600);
    return disk;
  }
  function iso(): Buffer {
    const disk = Buffer.from(data).fill('\x01CD001', 32_768, 32_774);
    disk.writeUInt32LE(mib / 2048, 32_848);
    disk.writeUInt16LE(2048, 32_896);
    return disk;
  }
  const ext = (): Buffer => Buffer.alloc(mib).fill(4, 1029, 1030).fill('53ef', 1080, 1082, 'hex');

  it.each(Object.entries({ mbr, gpt, iso, ext }))('needs what its %s states, under any name', async (_, make) => {
    expect(await problemOf(make().subarray(0, mib), 'misnamed.qcow2')).toBeNull();
    expect(await problemOf(make().subarray(0, mib - 2048))).toMatch(/cut off.* need 1048576/);
  });

  it.each([
    [page, 'a.img', 'a web page'], [`\ufeff\n${page}`.padEnd(1022), 'a.iso', 'a web page'],
    ['{"message":"Not Found"}', 'a.raw', 'text'], ['', 'a.img', 'empty'],
    ['version https://git-lfs.github.com/spec/v1\n', 'a.img', 'Git LFS'], ['\0'.repeat(512), 'a.QCOW2', 'named'],
  ])('is not file %#', async (content, name, cause) => {
    expect(await problemOf(content, name)).toContain(cause);
  });

  it('may be blank, of unknown content, part of a RAID, or end with a SquashFS or without padding', async () => {
    const router = mbr().fill(0, 32_768, 33_000).fill('hsqs', 32_768, 32_772).subarray(0, 64 * kib);
    const raidMember = mbr().subarray(0, 72 * kib).fill('fc4e2ba9', 64 * kib, 65 * kib, 'hex');
    for (const content of [Buffer.alloc(512), data.subarray(1), Buffer.alloc(mib).fill(page, 0, 52),
      mbr().fill('Press any key', 430, 510).subarray(0, 512), router, raidMember, iso().fill(0, 700 * kib).subarray(0, 800 * kib)]) {
      expect(await problemOf(content, 'disk-flat.vmdk')).toBeNull();
    }
  });
});

describe.skipIf(lacking !== null)('an entrance', () => {
  const { signal } = new AbortController();
  const hostsWith = (target: string) => ({ h1: { imageDirectories: [target] } }) as never;
  const entrances = {
    'a host': (sourceImage: string, target: string) => makeDisk(
      { disk: { name: 'root', format: 'raw', sizeBytes: 8 * mib, volume: 'local', sourceImage }, path: join(target, 'root') },
      { qemu: { command: [], imgCommand: ['qemu-img'], environment: {}, version: '' }, uid: 0, gid: 0, imageDirectories: [folder] }),
    'image add': (path: string, target: string) => imagesOf(
      { closed: signal, backend: { config: async () => ({ hosts: hostsWith(target) }) } } as unknown as ClientContext).add(path),
    'vm create': (path: string, target: string) => importImage({ path, host: undefined }, hostsWith(target), () => undefined),
    'vm import': (path: string) =>
      new Staging({ folder: mkdtempSync(at('staged-')), home: folder, allowed: [folder], signal }).disk('root', path, { path }),
  };
  async function expectRefusal(entrance: string, name: string, cause: RegExp): Promise<void> {
    const target = mkdtempSync(at('target-'));
    await expect(entrances[entrance as keyof typeof entrances](at(name), target)).rejects
      .toMatchObject({ code: 'vm/image-refused', detail: expect.stringMatching(cause) as string });
    expect(readdirSync(target)).toEqual([]);
  }

  it.each(Object.keys(entrances))('refuses an image whose copy broke off: %s', async (entrance) => {
    writeFileSync(at('cut.vmdk'), converted('cut.vmdk', 'vmdk').subarray(0, mib));
    await expectRefusal(entrance, 'cut.vmdk', /cut\.vmdk: it is cut off/);
  });

  it.each(Object.keys(entrances))('refuses an error page: %s', async (entrance) => {
    writeFileSync(at('debian.qcow2'), page);
    await expectRefusal(entrance, 'debian.qcow2', /debian\.qcow2: it is a web page/);
  });

  it.each(['a host', 'vm import'])('checks each extent: %s', async (entrance) => {
    converted('split.vmdk', 'vmdk -o subformat=twoGbMaxExtentSparse');
    truncateSync(at('split-s001.vmdk'), mib);
    await expectRefusal(entrance, 'split.vmdk', /s001\.vmdk: it is cut off/);
  });

  it('checks each backing file', async () => {
    converted('base', 'qcow2');
    img('create -f qcow2 -b base -F qcow2 top');
    truncateSync(at('base'), mib);
    await expectRefusal('vm import', 'top', /base: it is cut off/);
  });

  it('gives the cause of other damage without a command line', async () => {
    writeFileSync(at('bad.vmdk'), converted('bad.vmdk', 'vmdk -o subformat=streamOptimized').fill(0, 70_000, 80_000));
    await expectRefusal('a host', 'bad.vmdk', /bad\.vmdk: it cannot be converted: error while reading[^{]*$/);
  });
});
