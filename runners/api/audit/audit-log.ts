/** The audit log on disk. `append` returns once the record is durable and in a checkpoint. */
import { createPrivateKey, generateKeyPairSync } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import type { FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import type { AuditHead, AuditRecord, NewRecord } from '../../../contracts/api/audit.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { secretFileMode, writeFileAtomically } from '../../../lib/atomic-file.ts';
import {
  MerkleTree, openCheckpoint, signCheckpoint, verifierKeyOf,
} from '../../../lib/audit/checkpoint.ts';
import { auditFiles, linesOfFile, verifyLines } from '../../../lib/audit/verify.ts';
import { lockDirectory } from '../../group/ledger-log/directory-lock.ts';

const store = (dir: string, name: string, data: string): Promise<void> =>
  writeFileAtomically({ path: join(dir, name), data, mode: secretFileMode });

/** The key is written last, so a log with a key always has a checkpoint. */
async function openKey(dir: string, isEmpty: boolean): Promise<KeyObject> {
  const path = join(dir, 'signing-key.pem');
  if (existsSync(path) || !isEmpty) return createPrivateKey(readFileSync(path));
  const { privateKey } = generateKeyPairSync('ed25519');
  await store(dir, auditFiles.checkpoint, signCheckpoint(new MerkleTree(), privateKey));
  await store(dir, auditFiles.verifierKey, `${verifierKeyOf(privateKey)}\n`);
  await store(dir, 'signing-key.pem', String(privateKey.export({ type: 'pkcs8', format: 'pem' })));
  return privateKey;
}

interface Parts {
  readonly dir: string;
  readonly file: FileHandle;
  readonly key: KeyObject;
  readonly tree: MerkleTree;
  /** Where each line starts, and where the last one ends. */
  readonly offsets: number[];
  readonly now: () => number;
  readonly unlock: () => Promise<void>;
}

export class AuditLog {
  readonly #parts: Parts;
  #writing: Promise<unknown> = Promise.resolve();
  #batch: { readonly records: NewRecord[]; readonly written: Promise<void> } | null = null;

  private constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Failure: audit/damaged, so that an altered log is never signed again. */
  static async open(dir: string, now: () => number): Promise<AuditLog> {
    mkdirSync(dir, { recursive: true, mode: 0o700 });
    const unlock = await lockDirectory(dir);
    const path = join(dir, auditFiles.log);
    const file = await open(path, 'a+', secretFileMode);
    try {
      const key = await openKey(dir, (await file.stat()).size === 0);
      const note = readFileSync(join(dir, auditFiles.checkpoint), 'utf8');
      const offsets = [0];
      const tree = await verifyLines(linesOfFile(path), [openCheckpoint(note, verifierKeyOf(key))],
        (line) => offsets.push(offsets.at(-1)! + line.length + 1));
      return new AuditLog({ dir, file, key, tree, offsets, now, unlock });
    } catch (error) {
      await Promise.all([file.close(), unlock()]);
      throw error;
    }
  }

  get size(): number {
    return this.#parts.tree.size;
  }

  head(): AuditHead {
    const { tree, key } = this.#parts;
    const checkpoint = signCheckpoint(tree, key);
    return { size: tree.size, checkpoint, verifierKey: verifierKeyOf(key) };
  }

  /** Records that arrive during a write share the next one. Failure: audit/unreachable. */
  append(record: NewRecord): Promise<void> {
    if (this.#batch === null) {
      const records: NewRecord[] = [];
      const written = this.#writing.then(() => {
        this.#batch = null;
        return this.#write(records);
      }).catch((error: Error) => { throw new CodedError('audit/unreachable', error.message); });
      this.#batch = { records, written };
      this.#writing = written.catch(() => undefined);
    }
    this.#batch.records.push(record);
    return this.#batch.written;
  }

  async lines(from: number, until: number): Promise<string[]> {
    const { file, offsets } = this.#parts;
    const [start = 0, end = 0] = [from, until].map((index) => offsets[Math.min(index, this.size)]);
    const { buffer } = await file.read(Buffer.alloc(Math.max(0, end - start)), { position: start });
    return buffer.toString().split('\n').slice(0, -1);
  }

  async records(from: number, until: number): Promise<AuditRecord[]> {
    return (await this.lines(from, until)).map((line) => JSON.parse(line) as AuditRecord);
  }

  async close(): Promise<void> {
    await this.#writing;
    await Promise.all([this.#parts.file.close(), this.#parts.unlock()]);
  }

  async #write(records: readonly NewRecord[]): Promise<void> {
    const { dir, file, key, tree, offsets, now } = this.#parts;
    const lines = records.map((record, at) =>
      Buffer.from(`${JSON.stringify({ index: tree.size + at, atMs: now(), ...record })}\n`));
    // Drops what a crash or a failed write has left of a line.
    await file.truncate(offsets.at(-1));
    await file.appendFile(Buffer.concat(lines));
    await file.datasync();
    for (const line of lines) {
      tree.add(line.subarray(0, -1));
      offsets.push(offsets.at(-1)! + line.length);
    }
    await store(dir, auditFiles.checkpoint, signCheckpoint(tree, key));
  }
}
