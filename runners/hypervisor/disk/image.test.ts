import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import fc from 'fast-check';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { DiskSpec } from '../../../contracts/runner.ts';
import { missingForImages } from '../../testing/disk-image-needs.ts';
import { qcow2Header } from '../../../lib/image/header.ts';
import { makeDisk, measureQcow2, type ImageContext } from './image.ts';
import { inspectImage } from './source-image.ts';

const lacking = missingForImages();
if (lacking !== null) console.warn(`disk image tests are skipped: ${lacking} missing`);

const uid = 61_999;
const disk = (changes: Partial<DiskSpec> = {}): DiskSpec => ({
  name: 'root',
  format: 'qcow2',
  sizeBytes: 8 << 20,
  sourceImage: null,
  volume: 'local',
  ...changes,
});

describe.skipIf(lacking !== null)('disk images', () => {
  let directory = '';
  let images = '';
  let context: ImageContext;
  let count = 0;
  const target = (): string => join(directory, 'out', `${(count += 1)}.img`);
  const img = (...args: readonly string[]): string =>
    execFileSync('qemu-img', args, { encoding: 'utf8' });
  beforeAll(() => {
    directory = mkdtempSync(join(tmpdir(), 'novacron-images-'));
    chmodSync(directory, 0o711);
    images = join(directory, 'images');
    mkdirSync(images);
    mkdirSync(join(directory, 'out'));
    chmodSync(join(directory, 'out'), 0o777);
    context = {
      qemu: { command: [], imgCommand: ['qemu-img'], environment: {}, version: '' },
      uid,
      gid: uid,
      imageDirectories: [images],
    };
  });
  afterAll(() => {
    rmSync(directory, { recursive: true, force: true });
  });
  const refused = async (name: string, changes: Partial<DiskSpec> = {}): Promise<void> => {
    const path = target();
    await expect(
      makeDisk({ disk: disk({ sourceImage: join(images, name), ...changes }), path }, context),
    ).rejects.toMatchObject({ code: 'vm/image-refused' });
    expect(() => statSync(path)).toThrow(/ENOENT/);
  };

  test('a staged image becomes the disk of one VM, and any other image is copied', async () => {
    const isTaken = async (name: string): Promise<boolean> => {
      const [sourceImage, path] = [join(images, name), target()];
      await makeDisk({ disk: disk({ sourceImage }), path }, context);
      return statSync(path).ino === statSync(sourceImage).ino;
    };
    for (const name of ['.staged', 'plain']) img('create', '-f', 'qcow2', join(images, name), '8M');
    expect([await isTaken('.staged'), await isTaken('.staged'), await isTaken('plain')]).toEqual([true, false, false]);
  });

  test('an empty disk has the size, the format and the owner that were asked for', async () => {
    for (const format of ['raw', 'qcow2'] as const) {
      const path = target();
      await makeDisk({ disk: disk({ format }), path }, context);
      expect(JSON.parse(img('info', '--output=json', path))).toMatchObject({
        format,
        'virtual-size': 8 << 20,
      });
      expect(statSync(path)).toMatchObject({ uid, mode: 0o100600 });
    }
  });

  test('a copy is grown to the size of the disk and keeps its content', async () => {
    writeFileSync(join(images, 'content'), Buffer.alloc(1 << 20, 'novacron'));
    img('convert', '-f', 'raw', '-O', 'qcow2', join(images, 'content'), join(images, 'good.qcow2'));
    for (const [format, name] of [
      ['raw', 'content'],
      ['qcow2', 'good.qcow2'],
    ] as const) {
      const path = target();
      await makeDisk({ disk: disk({ format, sourceImage: join(images, name) }), path }, context);
      expect(JSON.parse(img('info', '--output=json', path))).toMatchObject({
        'virtual-size': 8 << 20,
      });
      img('convert', '-f', format, '-O', 'raw', path, `${path}.raw`);
      expect(
        readFileSync(`${path}.raw`)
          .subarray(0, 1 << 20)
          .equals(Buffer.alloc(1 << 20, 'novacron')),
      ).toBe(true);
      expect(statSync(path)).toMatchObject({ uid, mode: 0o100600 });
    }
  });

  test('images that reach for something else are refused and leave nothing', async () => {
    img('create', '-q', '-f', 'qcow2', join(images, 'base.qcow2'), '1M');
    img(
      'create',
      '-q',
      '-f',
      'qcow2',
      '-b',
      join(images, 'base.qcow2'),
      '-F',
      'qcow2',
      join(images, 'backed.qcow2'),
    );
    img(
      'create',
      '-q',
      '-f',
      'qcow2',
      '-o',
      `data_file=${join(images, 'data.raw')}`,
      join(images, 'external.qcow2'),
      '1M',
    );
    // Making a LUKS image takes seconds of key stretching; its mark in the header is what decides.
    const encrypted = readFileSync(join(images, 'base.qcow2'));
    encrypted.writeUInt32BE(2, 32);
    writeFileSync(join(images, 'luks.qcow2'), encrypted);
    img('create', '-q', '-f', 'qcow2', join(images, 'large.qcow2'), '1G');
    for (const [name, at] of [
      ['tables.qcow2', 40],
      ['refcounts.qcow2', 48],
    ] as const) {
      const image = readFileSync(join(images, 'base.qcow2'));
      image.writeBigUInt64BE(2n ** 40n, at);
      writeFileSync(join(images, name), image);
      await refused(name);
    }
    await refused('backed.qcow2');
    await refused('external.qcow2');
    await refused('luks.qcow2');
    await refused('large.qcow2');
    await refused('backed.qcow2', { format: 'raw' });
  }, 30_000);

  test('paths that leave the image directories are refused', async () => {
    writeFileSync(join(directory, 'outside.raw'), Buffer.alloc(4096));
    symlinkSync(join(directory, 'outside.raw'), join(images, 'link.raw'));
    mkdirSync(join(images, 'real'));
    writeFileSync(join(images, 'real', 'inner.raw'), Buffer.alloc(4096));
    symlinkSync(join(images, 'real'), join(images, 'linked'));
    execFileSync('mkfifo', [join(images, 'pipe.raw')]);
    writeFileSync(join(images, 'huge.raw'), '');
    truncateSync(join(images, 'huge.raw'), 64 << 20);
    for (const name of [
      'link.raw',
      'linked/inner.raw',
      'pipe.raw',
      'huge.raw',
      'none.raw',
      '../outside.raw',
    ]) {
      await refused(name, { format: 'raw' });
    }
    await refused('', { format: 'raw' });
    await makeDisk(
      {
        disk: disk({ format: 'raw', sourceImage: join(images, 'real/inner.raw') }),
        path: target(),
      },
      context,
    );
  });

  const data = Buffer.concat([randomBytes(1 << 20), Buffer.alloc(2 << 20), randomBytes(1 << 20)]);
  const converted = (name: string, ...options: readonly string[]): string => {
    writeFileSync(join(images, 'data.raw'), data);
    img('convert', '-f', 'raw', ...options, join(images, 'data.raw'), join(images, name));
    return join(images, name);
  };
  const reason = (name: string, changes: Partial<DiskSpec> = {}): Promise<string> => makeDisk(
    { disk: disk({ sourceImage: join(images, name), ...changes }), path: target() }, context,
  ).then(() => 'accepted', (error: { code: string; detail: string }) => `${error.code} ${error.detail}`);
  const descriptor = (name: string, ...lines: readonly string[]): void => writeFileSync(
    join(images, name), ['# Disk DescriptorFile', 'version=1', 'CID=1', 'parentCID=ffffffff',
      'createType="monolithicFlat"', ...lines, ''].join('\r\n'));

  test.each([
    ['vmdk', 'stream.vmdk', 'raw', ['-O', 'vmdk', '-o', 'subformat=streamOptimized']],
    ['vmdk', 'sparse.vmdk', 'qcow2', ['-O', 'vmdk']],
    ['vmdk', 'flat.vmdk', 'raw', ['-O', 'vmdk', '-o', 'subformat=monolithicFlat']],
    ['vmdk', 'split.vmdk', 'raw', ['-O', 'vmdk', '-o', 'subformat=twoGbMaxExtentSparse']],
    ['vhdx', 'disk.vhdx', 'raw', ['-O', 'vhdx']],
    ['vdi', 'disk.vdi', 'qcow2', ['-O', 'vdi']],
    ['vhd', 'dynamic.vhd', 'raw', ['-O', 'vpc', '-o', 'force_size=on']],
    ['vhd', 'fixed.vhd', 'raw', ['-O', 'vpc', '-o', 'subformat=fixed,force_size=on']],
    ['qcow2', 'as-raw.qcow2', 'raw', ['-O', 'qcow2']],
    ['raw', 'as-qcow2.raw', 'qcow2', ['-O', 'raw']],
  ] as const)('%s image %s becomes a thin %s disk with the same data', async (kind, name, format, options) => {
    const sourceImage = converted(name, ...options);
    // Only root can read it: qemu-img works on a copy.
    chmodSync(sourceImage, 0o600);
    expect(await inspectImage(sourceImage, [images]))
      .toMatchObject({ format: kind, virtualBytes: data.length });
    const [path, parts] = [target(), [] as number[]];
    await makeDisk({ disk: disk({ sourceImage, format }), path },
      { ...context, onProgress: (part) => parts.push(part) });
    expect(img('compare', '-f', 'raw', '-F', format, join(images, 'data.raw'), path)).toContain('identical');
    expect(JSON.parse(img('info', '--output=json', '-f', format, path))).toMatchObject({ 'virtual-size': 8 << 20 });
    expect(statSync(path).blocks * 512).toBeLessThan(3 << 20);
    expect(parts.at(-1)).toBe(1);
    expect(readdirSync(join(directory, 'out')).filter((one) => one.startsWith('import-'))).toEqual([]);
  });

  test('a raw image that is a little larger than its disk is refused with the size it needs', async () => {
    writeFileSync(join(images, 'one-gib.raw'), '');
    truncateSync(join(images, 'one-gib.raw'), 2 ** 30);
    expect(await reason('one-gib.raw', { format: 'raw', sizeBytes: 1e9 }))
      .toMatch(/^vm\/image-refused .* at least 1073741824 bytes \(1 GiB\)/);
  });

  test('archives are refused by name, with the command that unpacks them', async () => {
    converted('inner.vmdk', '-O', 'vmdk');
    execFileSync('tar', ['-C', images, '-cf', join(images, 'a.ova'), 'inner.vmdk']);
    execFileSync('gzip', [join(images, 'inner.vmdk')]);
    expect(await reason('a.ova', { format: 'raw' })).toMatch(/tar archive \(OVA\).*tar -xf/);
    expect(await reason('inner.vmdk.gz', { format: 'raw' })).toMatch(/gzip.*gunzip/);
  });

  test('a file outside the image directories is refused with the folders and the setting', async () => {
    expect(await reason('../outside.raw')).toContain(`(${images}). Check the path; if`);
    expect(await reason('../outside.raw')).toContain('add its folder to "imageDirectories"');
  });

  test('a VMDK reaches no URL and no file outside the image directories', async () => {
    let connectionCount = 0;
    const server = createServer((socket) => { connectionCount += 1; socket.destroy(); });
    await new Promise<void>((resolve) => { server.listen(0, '127.0.0.1', resolve); });
    const { port } = server.address() as AddressInfo;
    const outside = join(directory, 'outside.raw');
    writeFileSync(outside, Buffer.alloc(4096));
    symlinkSync(outside, join(images, 'extent-link.raw'));
    // A sparse extent without capacity, whose embedded descriptor names the outside file.
    const nested = readFileSync(converted('nested.vmdk', '-O', 'vmdk'));
    nested.writeBigUInt64LE(0n, 12);
    nested.fill(0, 512, 10_240).write(`createType="monolithicFlat"\nRW 8 FLAT "${outside}" 0\n`, 512);
    writeFileSync(join(images, 'nested.vmdk'), nested);
    for (const [line, why] of [
      [`RW 8 FLAT "nbd://127.0.0.1:${port}/x" 0`, 'is a URL'],
      [`RW 8 FLAT "http://127.0.0.1:${port}/x" 0`, 'is a URL'],
      [`RW 8 FLAT "${outside}" 0`, 'outside the image directories'],
      ['RW 8 VMFS "../outside.raw"', 'outside the image directories'],
      ['RW 8 FLAT "extent-link.raw" 0', 'symbolic link'],
      ['RW 8 SPARSE "nested.vmdk"', 'does not match'],
      ['RW 16000 FLAT "data.raw" 0', 'cut off'],
      [`parentFileNameHint="${outside}"`, 'parent image'],
    ] as const) {
      descriptor('hostile.vmdk', line);
      expect(await reason('hostile.vmdk')).toMatch(new RegExp(`^vm/image-refused .*${why}`));
    }
    expect(await reason('nested.vmdk')).toContain('refers to other files');
    server.close();
    expect(connectionCount).toBe(0);
  });

  test('images that are only a part of a disk are refused', async () => {
    img('create', '-q', '-f', 'vmdk', '-b', converted('parent.vmdk', '-O', 'vmdk'), '-F', 'vmdk',
      join(images, 'child.vmdk'));
    const vhd = readFileSync(converted('child.vhd', '-O', 'vpc'));
    vhd.writeUInt32BE(4, 60);
    writeFileSync(join(images, 'child.vhd'), vhd);
    converted('parts.vmdk', '-O', 'vmdk', '-o', 'subformat=twoGbMaxExtentSparse');
    expect(await reason('child.vmdk')).toContain('parent image');
    expect(await reason('child.vhd')).toContain('parent image');
    expect(await reason('parts-s001.vmdk')).toContain('descriptor file');
  });

  test('a compressed image is measured by the space that its copy takes', async () => {
    writeFileSync(join(images, 'text.raw'), Buffer.alloc(4 << 20, 'novacron'));
    const path = join(images, 'compressed.qcow2');
    img('convert', '-c', '-O', 'qcow2', join(images, 'text.raw'), path);
    expect(statSync(path).size).toBeLessThan(1 << 20);
    expect(await measureQcow2(path, context)).toBeGreaterThan(4 << 20);
  });

  test('whatever is damaged in a header, the verdict is a verdict', () => {
    const good = readFileSync(join(images, 'good.qcow2')).subarray(0, 512);
    expect(qcow2Header(good)).toMatchObject({ format: 'qcow2' });
    fc.assert(
      fc.property(
        fc.array(fc.tuple(fc.integer({ min: 0, max: 120 }), fc.integer({ min: 0, max: 255 })), {
          maxLength: 8,
        }),
        fc.integer({ min: 0, max: 512 }),
        (edits, length) => {
          const bytes = Buffer.from(good);
          for (const [at, value] of edits) bytes[at] = value;
          const verdict = qcow2Header(bytes.subarray(0, length));
          const accepted = bytes.subarray(0, length);
          if (typeof verdict === 'string') return;
          expect(accepted.length).toBeGreaterThanOrEqual(104);
          expect(accepted.readBigUInt64BE(8)).toBe(0n);
          expect(accepted.readUInt32BE(32)).toBe(0);
        },
      ),
      { numRuns: 2000 },
    );
  });
});
