/** Descriptions and disks of other hypervisors. */
import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { globSync, readFileSync, writeSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { fileWith, scratchPath, serveHttp, tarOf, withTarChecksums, type Target, type Targets } from '../target.ts';

const samples = (suffix: string): Buffer[] =>
  globSync(join(import.meta.dirname, `../../import/**/*.${suffix}`)).sort().map((path) => readFileSync(path));

const description = (seeds: () => Buffer[] | Promise<Buffer[]>): Target => async () => {
  const { planImport } = await import('../../../client/vm-import/imports.ts');
  return { seeds: await seeds(), parse: (input) => planImport(fileWith(withTarChecksums(input)), {}) };
};

const [pieceBytes, imageBytesMax] = [32, 32 << 20];
const word = (value: number): Buffer => Buffer.from(Uint32Array.of(value).buffer);

/** An image is mostly zeros, so an input is its size, then the other pieces with their offsets. */
function imageSeed(format: string): Buffer {
  const disk = Buffer.alloc(64 << 10).fill(1, 4_096, 4_100);
  // An MBR with one partition.
  disk.write('00000000830000000800000078000000', 446, 'hex');
  disk.writeUInt16BE(0x55aa, 510);
  execFileSync('qemu-img', ['convert', '-f', 'raw', '-O', ...format.split(' '), fileWith(disk), scratchPath('seed')]);
  const [image, zeros] = [readFileSync(scratchPath('seed')), Buffer.alloc(pieceBytes)];
  const parts = [word(image.length)];
  for (let at = 0; at < image.length; at += pieceBytes) {
    const piece = image.subarray(at, at + pieceBytes);
    if (!piece.equals(zeros)) parts.push(word(at), piece);
  }
  return Buffer.concat(parts);
}

export async function staging() {
  const { Staging } = await import('../../../client/vm-import/staging.ts');
  const home = scratchPath('');
  return new Staging({ folder: home, home, allowed: [home], signal: new AbortController().signal });
}

export const importTargets: Targets = {
  'ovf': description(() => samples('ovf')),
  'ova': description(async () =>
    [await tarOf([[{ name: `${'long'.repeat(30)}.mf` }, 'x'], [{ name: 'a.ovf' }, samples('ovf')[0]!]])]),
  'libvirt-xml': description(() => samples('xml')),
  'proxmox': description(() => samples('conf')),
  'ovf-manifest': async () => {
    const [files, disk] = [await staging(), fileWith('disk')];
    return {
      seeds: [`SHA256(a%20b.vmdk)= ${hash('sha256', 'disk')}\r\nSHA1 (c) = 00\n`],
      parse(input) {
        fileWith(input, 'a.mf');
        return files.verify(disk, 'a b.vmdk');
      },
    };
  },
  'checksum-list': async () => {
    const { checksumOf } = await import('../../../client/catalogue/read.ts');
    let list: Buffer;
    const checksumList = await serveHttp((response) => response.end(list));
    return {
      seeds: [`${'a'.repeat(64)} *./a.img\n`, `# a\r\nSHA512 (a.img) = ${'a'.repeat(128)}\r\n`],
      parse(input) {
        list = input;
        return checksumOf({ url: `${checksumList}/a.img`, checksumList } as never);
      },
    };
  },
  'tpm-state': async () => {
    const { decryptTpmState, encryptTpmState } = await import('../../../runners/hypervisor/encryption/tpm-state.ts');
    const [key, plain] = [Buffer.alloc(32), Buffer.from('0201000a000000000012000100000002abcd', 'hex')];
    return {
      seeds: [plain, encryptTpmState(key, plain)], refusal: Error,
      parse: (input) => decryptTpmState(key, input[5] === 0 ? encryptTpmState(key, input) : input),
    };
  },
  'disk-image': async () => {
    const { findImageProblem } = await import('../../../lib/image/damage.ts');
    const { readQcow2Layer } = await import('../../../lib/image/header.ts');
    return {
      seeds: ['raw', 'qcow2', 'qcow2 -c', 'qcow2 -o extended_l2=on', 'vmdk', 'vmdk -o subformat=streamOptimized',
        'vpc', 'vpc -o subformat=fixed', 'vhdx -o block_size=1M', 'vdi'].map(imageSeed),
      async parse(input) {
        if (input.length < 4) return false;
        await using file = await open(scratchPath('image'), 'w+');
        for (let at = 4; at + 4 < input.length; at += 4 + pieceBytes) {
          const piece = input.subarray(at + 4, at + 4 + pieceBytes);
          writeSync(file.fd, piece, 0, piece.length, input.readUInt32LE(at) % imageBytesMax);
        }
        await file.truncate(input.readUInt32LE() % imageBytesMax);
        await readQcow2Layer(file);
        return await findImageProblem(scratchPath('image'), {}) === null;
      },
    };
  },
  'vmdk-descriptor': async () => {
    const { findImageProblem } = await import('../../../lib/image/damage.ts');
    return {
      seeds: ['# Disk\nversion=1\nparentCID=ffffffff\ncreateType="vmfs"\nRW 8 FLAT "a.vmdk" 0\nRW 8 ZERO\n'],
      parse: async (input) => await findImageProblem(fileWith(input), { name: 'a.vmdk' }) === null,
    };
  },
};
