/** A directory of cluster backups. Their content is opaque here. */
import { randomBytes } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { readdir, readFile, rename, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { CodedError } from '../../contracts/failures.ts';
import { limits } from '../../contracts/limits.ts';
import { backupNote, parseBackupName } from '../../contracts/status/cluster-backup.ts';
import type { BackupNote, HeldBackups } from '../../contracts/status/cluster-backup.ts';
import { formatBytes } from '../../contracts/units.ts';
import {
  flushDirectory, makeDirectory, removeFile, replaceFile, secretFileMode,
} from '../atomic-file.ts';

const noteName = 'latest.json';
/** Other control machines replace the first note, so each also keeps that of its own backups. */
const ownNoteName = 'own.json';
const partPattern = /^novacron-.*\.backup\.[0-9a-f]{12}\.part$/;
/** In a shared directory, a younger part may be another cluster's transfer. */
const partAgeMsMax = 24 * 3_600_000;

export class BackupStore {
  readonly directory: string;

  constructor(directory: string) {
    this.directory = directory;
  }

  /** The store of the host with this state directory. */
  static ofHost(stateDir: string): BackupStore {
    return new BackupStore(join(stateDir, 'cluster-backups'));
  }

  create(): Promise<void> {
    return makeDirectory(this.directory, 0o700);
  }

  pathOf(name: string): string {
    if (parseBackupName(name) !== null) return join(this.directory, name);
    throw new CodedError('input/invalid', 'not the name of a cluster backup');
  }

  /** Newest first. */
  async list(): Promise<HeldBackups['backups']> {
    const names = (await this.#names()).filter((name) => parseBackupName(name) !== null);
    const found = await Promise.all(names.toSorted().toReversed().map((name) =>
      stat(this.pathOf(name)).then(({ size }) => [{ name, bytes: size }], () => [])));
    return found.flat();
  }

  /** The name appears only when the file is durable and `check` has accepted it. */
  async add(
    name: string, content: AsyncIterable<Buffer>,
    { bytes = 0, check }: { bytes?: number; check?: (path: string) => Promise<unknown> } = {},
  ): Promise<void> {
    const path = this.pathOf(name);
    await this.#removeParts();
    await this.#requireRoom(bytes);
    const part = `${path}.${randomBytes(6).toString('hex')}.part`;
    try {
      await pipeline(content,
        createWriteStream(part, { flags: 'wx', mode: secretFileMode, flush: true }));
      const { size } = await stat(part);
      if (bytes > 0 && size !== bytes) {
        throw new CodedError('link/lost', `${size} of ${bytes} bytes arrived`);
      }
      await check?.(part);
      await rename(part, path);
    } finally {
      await rm(part, { force: true });
    }
    await flushDirectory(this.directory);
  }

  remove(name: string): Promise<void> {
    return removeFile(this.pathOf(name));
  }

  /** Null if there is none, or it is damaged; the next backup writes it again. */
  readNote(): Promise<BackupNote | null> {
    return this.#read(noteName);
  }

  /** The note of the last backup that `host`, which is this machine, has taken. */
  async readOwnNote(host: string): Promise<BackupNote | null> {
    const notes = [await this.#read(noteName), await this.#read(ownNoteName)];
    return notes.find((note) => note?.host === host) ?? null;
  }

  /** Keeps another machine's newer note, unless a wrong clock has dated it in the future. */
  async writeNote(note: BackupNote): Promise<void> {
    const held = await this.readNote();
    const isLate = held?.cluster === note.cluster && held.host !== note.host
      && held.newest.takenAtMs > note.newest.takenAtMs && held.newest.takenAtMs <= Date.now();
    if (!isLate) await this.#write(noteName, note);
  }

  async writeOwnNote(note: BackupNote): Promise<void> {
    await this.#write(ownNoteName, note);
    await this.writeNote(note);
  }

  async removeNote(): Promise<void> {
    for (const name of [ownNoteName, noteName]) await removeFile(join(this.directory, name));
  }

  async describe(): Promise<HeldBackups> {
    return { directory: this.directory, backups: await this.list(), note: await this.readNote() };
  }

  #read(name: string): Promise<BackupNote | null> {
    return readFile(join(this.directory, name), 'utf8')
      .then((text) => backupNote.parse(JSON.parse(text))).catch(() => null);
  }

  #write(name: string, note: BackupNote): Promise<void> {
    const data = `${JSON.stringify(note, null, 2)}\n`;
    return replaceFile({ path: join(this.directory, name), data, mode: secretFileMode });
  }

  #names(): Promise<string[]> {
    return readdir(this.directory).catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return [];
      throw error;
    });
  }

  async #removeParts(): Promise<void> {
    for (const name of (await this.#names()).filter((one) => partPattern.test(one))) {
      const path = join(this.directory, name);
      const { mtimeMs = Date.now() } = await stat(path).catch(() => null) ?? {};
      if (Date.now() - mtimeMs > partAgeMsMax) await rm(path, { force: true });
    }
  }

  /** The disk may be that of VMs, which stall when it is full. */
  async #requireRoom(bytes: number): Promise<void> {
    const { bavail, bsize } = await statfs(this.directory);
    const neededBytes = bytes + limits.diskReserveBytes;
    if (neededBytes <= bavail * bsize) return;
    throw new CodedError('disk/full', `${formatBytes(neededBytes)} needed in ${this.directory}, `
      + `${formatBytes(bavail * bsize)} free`);
  }
}
