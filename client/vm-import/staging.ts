/**
 * Copies the files of a foreign VM into a private folder below the host's image directory, from
 * where `vm create` takes them. Sources are only read. qemu-img sees nothing but these copies, with
 * explicit formats and without root's rights.
 */
import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import {
  chmod, chown, mkdir, open, readdir, readFile, realpath, rename, rm, stat, writeFile,
  type FileHandle,
} from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { unescape } from 'node:querystring';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import { CodedError } from '../../contracts/failures.ts';
import { stagedImageName } from '../../contracts/input/vm-defaults.ts';
import { formatBytes } from '../../contracts/units.ts';
import { findDamage } from '../../lib/image/damage.ts';
import { readImageHeader, readQcow2Layer, type ImageHeader } from '../../lib/image/header.ts';
import type { SourceFile } from './readers/foreign-vm.ts';
import {
  copyUnchanged, freeBytes, full, refused, requireUnused, run, writeWithinSpace,
} from './local-files.ts';

const nobody = 65_534;
const layerCountMax = 64;
const manifestBytesMax = 1 << 20;
const stateBytesMax = 64 << 20;

async function withFile<T>(path: string, use: (file: FileHandle) => Promise<T>): Promise<T> {
  const file = await open(path);
  return use(file).finally(() => file.close());
}

/** The permanent state within swtpm's single-file format, which Proxmox uses. */
function tpmStateOf(content: Buffer): Buffer {
  if (content.toString('latin1', 0, 8) !== 'nilmptws' || content.length < 20) return content;
  const [offset, length] = [content.readUInt32LE(12), content.readUInt32LE(16)];
  return content.subarray(offset, offset + length);
}

/** The size of the disk in a staged image. */
export const diskBytesOf = async (copy: string): Promise<number> =>
  (await withFile(copy, readImageHeader) as ImageHeader).virtualBytes;

export interface StagingOptions {
  /** Private and empty. */
  readonly folder: string;
  /** Where relative paths start, and where files from another machine are looked for. */
  readonly home: string;
  /** Folders that the description may name files in. */
  readonly allowed: readonly string[];
  readonly signal: AbortSignal;
}

export class Staging {
  readonly #options: StagingOptions;

  constructor(options: StagingOptions) {
    this.#options = options;
  }

  /** Returns the real path of a file that a description or an image names. */
  async find(named: string, from: string, remedy = ''): Promise<string> {
    if (/^[a-z][\w+.-]*:/i.test(named) && !existsSync(resolve(from, named))) {
      throw refused(named, `it is a URL; only files are read${remedy}`);
    }
    const beside = join(from, basename(named));
    const path = [resolve(from, named), beside, ...['raw', 'qcow2', 'img'].map((suffix) =>
      `${beside}.${suffix}`)].find((one) => existsSync(one));
    if (path === undefined) throw refused(named, `there is no such file, nor in ${from}${remedy}`);
    const real = await realpath(path);
    const { allowed } = this.#options;
    const roots = await Promise.all(allowed.map((root) => realpath(root).catch(() => root)));
    if (roots.some((root) => real.startsWith(join(root, '/')))) return real;
    throw refused(real, `it lies outside the allowed folders (${allowed.join(', ')}); `
      + `if you trust the file that names it, add --allow ${dirname(real)}`);
  }

  /** Checks what can be known of a file without copying it. */
  async check(path: string, { fileBytes = 0 }: SourceFile, isWritten: boolean): Promise<void> {
    const facts = await stat(path).catch(() => { throw refused(path, 'there is no such file'); });
    if (!facts.isFile() && !facts.isBlockDevice()) throw refused(path, 'it is not a regular file');
    if (facts.isFile() && facts.size < fileBytes) {
      throw refused(path, `it is cut off: ${facts.size} of ${fileBytes} bytes. If the file is `
        + 'whole, remove its ovf:size from the descriptor');
    }
    if (isWritten) await requireUnused(path);
  }

  /** Compares a file with its digest in the manifests beside an OVF descriptor. */
  async verify(path: string, named: string): Promise<void> {
    const { home, signal } = this.#options;
    for (const manifest of (await readdir(home)).filter((name) => /^[^.].*\.mf$/i.test(name))) {
      if ((await stat(join(home, manifest))).size > manifestBytesMax) {
        throw refused(manifest, `a manifest may have ${formatBytes(manifestBytesMax)}`);
      }
      const lines = (await readFile(join(home, manifest), 'utf8'))
        .matchAll(/^(SHA(?:1|256|512)) ?\((.+)\) ?= ?(\w+)/gm);
      for (const [, algorithm = '', name = '', digest = ''] of lines) {
        if (unescape(name) !== unescape(named)) continue;
        const hash = createHash(algorithm);
        await pipeline(createReadStream(path), hash, { signal });
        if (hash.digest('hex') === digest.toLowerCase()) continue;
        throw refused(named, `it does not match its ${algorithm} digest in ${manifest}`);
      }
    }
  }

  /** Returns the path of a file that holds all the chunks. */
  async join(name: string, chunks: readonly string[]): Promise<string> {
    const path = join(this.#options.folder, `${name}.joined`);
    await writeWithinSpace((async function* () {
      for (const chunk of chunks) yield* createReadStream(chunk) as AsyncIterable<Buffer>;
    })(), path, this.#options.signal);
    return path;
  }

  async #requireWhole(
    copy: string, path: string, format: ImageHeader['format'], name?: string,
  ): Promise<void> {
    const { signal } = this.#options;
    const damage = await withFile(copy, (file) => findDamage(file, format, { name, signal }));
    if (damage !== null) throw refused(path, damage);
  }

  /** Returns the path of a self-contained copy of a disk image. */
  async #image(name: string, path: string, file: SourceFile): Promise<string> {
    const { folder: root, signal } = this.#options;
    const folder = join(root, name);
    const copy = join(folder, '0');
    await mkdir(folder);
    if (file.isGzip === true) {
      await pipeline(createReadStream(path), createGunzip(),
        (content) => writeWithinSpace(content as AsyncIterable<Buffer>, copy, signal),
      ).catch((error: Error) => {
        throw error instanceof CodedError || signal.aborted ? error : refused(path, error.message);
      });
    } else await copyUnchanged(path, copy, signal);
    const layer = await withFile(copy, readQcow2Layer);
    const header = layer?.header ?? await withFile(copy, readImageHeader);
    if (typeof header === 'string') throw refused(path, header);
    // A declared format counts for more than the file's name.
    await this.#requireWhole(copy, path, header.format, file.format ? undefined : path);
    // A guest can write any header into a raw disk.
    if (header.format !== (file.format?.replace('vpc', 'vhd') ?? header.format)) {
      throw refused(path, `it is declared as ${file.format} but looks like ${header.format}`);
    }
    if (header.format === 'raw' && header.virtualBytes < (file.rawBytesMin ?? 0)) {
      throw refused(path, `it is cut off, or another disk: it has ${formatBytes(header.virtualBytes)
      } of ${formatBytes(file.rawBytesMin ?? 0)}; name the right file with --source ${name}=FILE`);
    }
    if (file.isOverlay === true && !layer?.backing) {
      throw refused(path, 'only its domain names its backing file; record that in the image with '
        + '`qemu-img rebase -u`');
    }
    if (layer?.backing) await this.#flatten(folder, path);
    if (header.extents !== undefined) await this.#copyExtents(folder, path, header);
    return copy;
  }

  /** Like `#image`, under the name that lets the host take the copy instead of copying it again. */
  async disk(name: string, path: string, file: SourceFile): Promise<string> {
    const copy = await this.#image(name, path, file);
    await rename(copy, join(dirname(copy), stagedImageName));
    return join(dirname(copy), stagedImageName);
  }

  /**
   * Returns the path of an empty image for another QEMU to fill. Lazy reference counts mark it as
   * dirty until that QEMU has closed it cleanly.
   */
  async mirrorTarget(name: string, sizeBytes: number): Promise<string> {
    const { folder: root, signal } = this.#options;
    const path = join(root, `${name}.mirror`, stagedImageName);
    await mkdir(dirname(path));
    await writeFile(path, '', { mode: 0o600 });
    await run(['qemu-img', 'create', '-f', 'qcow2', '-o', 'lazy_refcounts=on', path,
      String(sizeBytes)], {}, signal);
    for (const folder of [root, dirname(path)]) await chmod(folder, 0o711);
    return path;
  }

  /** Makes an ordinary image of a mirror's target. False if its QEMU has not closed it cleanly. */
  async closeMirror(path: string): Promise<boolean> {
    await chmod(this.#options.folder, 0o700);
    if (typeof await withFile(path, readImageHeader) === 'string') return false;
    await this.#qemuImg(dirname(path),
      ['amend', '-f', 'qcow2', '-o', 'lazy_refcounts=off', basename(path)]);
    return true;
  }

  /** Returns the path of a plain copy of a kernel, an initrd, UEFI variables or TPM state. */
  async sideFile(name: string, path: string, file: SourceFile): Promise<string> {
    const copy = join(this.#options.folder, `${name}.file`);
    if (name === 'kernel' || name === 'initrd') {
      return copyUnchanged(path, copy, this.#options.signal).then(() => copy);
    }
    let image = await this.#image(`${name}.image`, path, file);
    const header = await withFile(image, readImageHeader);
    if (typeof header === 'string' || header.virtualBytes > stateBytesMax) {
      throw refused(path, `it is larger than ${formatBytes(stateBytesMax)}, so it is no ${name}`);
    }
    if (header.format === 'qcow2') {
      image = await this.#convert(dirname(image), layerOptions('qcow2', '0', null), 'raw');
    }
    const content = (await readFile(image)).subarray(0, file.contentBytes);
    await writeFile(copy, name === 'tpm' ? tpmStateOf(content) : content, { mode: 0o600 });
    return copy;
  }

  /** The descriptor's copy names only the copies of its extents. */
  async #copyExtents(folder: string, path: string, { extents = [] }: ImageHeader): Promise<void> {
    const lines = [
      'version=1', 'CID=fffffffe', 'parentCID=ffffffff', 'createType="monolithicFlat"'];
    for (const [index, { sectors, type, file, offset }] of extents.entries()) {
      if (file !== null) {
        const extent = await this.find(file, dirname(path), ` (extent of ${path})`);
        await this.check(extent, { path: extent }, true);
        if (type === 'SPARSE') await this.#requireWhole(extent, extent, 'vmdk');
        await copyUnchanged(extent, join(folder, `extent-${index}`), this.#options.signal);
      }
      lines.push(`RW ${sectors} ${file === null ? 'ZERO'
        : type === 'SPARSE' ? `SPARSE "extent-${index}"` : `FLAT "extent-${index}" ${offset}`}`);
    }
    await writeFile(join(folder, '0'), `${lines.join('\n')}\n`);
  }

  /** Copies the backing chain of the layer `0`, and merges all layers into one image. */
  async #flatten(folder: string, top: string): Promise<string> {
    const describe = async (index: number, path: string, format?: string): Promise<object> => {
      const copy = join(folder, String(index));
      const layer = format === 'raw' ? null : await withFile(copy, readQcow2Layer);
      if (index > 0) await this.#requireWhole(copy, path, layer === null ? 'raw' : 'qcow2');
      if (layer === null) {
        const found = format ?? (await withFile(copy, readImageHeader) as ImageHeader).format;
        if (found === 'raw') return layerOptions('raw', String(index));
        throw refused(path, 'a backing file must be a raw or qcow2 image');
      }
      if (typeof layer.header === 'string') throw refused(path, layer.header);
      if (index >= layerCountMax) {
        throw refused(top, `its backing chain has more than ${layerCountMax} images`);
      }
      const alone = layerOptions('qcow2', String(index), null);
      await this.#qemuImg(folder, ['check', '-q', `json:${JSON.stringify(alone)}`]);
      if (layer.backing === null) return alone;
      const below = await this.find(layer.backing.file, dirname(path), ` (backing ${path})`);
      if (seen.has(below)) throw refused(top, 'its backing chain is a loop');
      seen.add(below);
      await this.check(below, { path: below }, false);
      await copyUnchanged(below, join(folder, String(index + 1)), this.#options.signal);
      return { ...alone, backing: await describe(index + 1, below, layer.backing.format) };
    };
    const seen = new Set([top]);
    return this.#convert(folder, await describe(0, top), 'qcow2');
  }

  /** Replaces the files of `folder` by one image. */
  async #convert(folder: string, image: object, format: string): Promise<string> {
    const inputs = await readdir(folder);
    const facts = await Promise.all(inputs.map((name) => stat(join(folder, name))));
    if (facts.reduce((sum, { blocks }) => sum + blocks * 512, 0) > await freeBytes(folder)) {
      throw full(folder);
    }
    await this.#qemuImg(folder, ['convert', '-O', format, `json:${JSON.stringify(image)}`, 'flat']);
    await Promise.all(inputs.map((name) => rm(join(folder, name))));
    await rename(join(folder, 'flat'), join(folder, '0'));
    return join(folder, '0');
  }

  async #qemuImg(folder: string, args: readonly string[]): Promise<void> {
    const isRoot = process.getuid?.() === 0;
    for (const name of isRoot ? ['.', ...await readdir(folder)] : []) {
      await chown(join(folder, name), nobody, nobody);
    }
    await run(['qemu-img', ...args],
      { cwd: folder, ...(isRoot && { uid: nobody, gid: nobody }) }, this.#options.signal);
  }
}

const layerOptions = (driver: string, filename: string, backing?: null): object =>
  ({ driver, file: { driver: 'file', filename }, backing });
