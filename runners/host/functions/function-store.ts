/**
 * A host's functions on its disk, so that they run without the ledger or Temporal. Each has a
 * folder with `function.json`, the module named by its digest, and its native code.
 */
import { hash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile, realpath, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { gunzip } from 'node:zlib';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import {
  functionDefinition, functionLimits, functionName,
} from '../../../contracts/functions/function.ts';
import type { Deployment, FunctionDefinition } from '../../../contracts/functions/function.ts';
import { version } from '../../../lib/installation.ts';
import { readChecked, writeDurably } from '../../hypervisor/durable-file.ts';
import { compileModule } from './sandbox.ts';

const recordName = 'function.json';
const record = z.object({
  version: z.literal(1), definition: functionDefinition, sha256: z.hash('sha256') });
export type StoredFunction = z.infer<typeof record>;

const refused = (name: string, why: string): CodedError =>
  new CodedError('function/refused', `${name}: ${why}`);

export class FunctionStore {
  readonly #root: string;
  readonly #grantable: readonly string[];

  /** `grantable` are the folders within which functions may be granted access. */
  constructor(root: string, grantable: readonly string[]) {
    this.#root = root;
    this.#grantable = grantable;
  }

  #path(name: string, file = ''): string {
    return join(this.#root, functionName.parse(name), file);
  }

  /** Native code depends on the wasmtime of this release, so an upgrade compiles it again. */
  #codePath({ definition, sha256 }: StoredFunction): string {
    return this.#path(definition.name, `${sha256}.${version}.cwasm`);
  }

  async names(): Promise<string[]> {
    const folders = existsSync(this.#root) ? await readdir(this.#root) : [];
    return folders.filter((name) => existsSync(join(this.#root, name, recordName))).toSorted();
  }

  /** Failure: function/unknown. */
  async read(name: string): Promise<StoredFunction> {
    const stored = await readChecked(this.#path(name, recordName), record);
    if (stored === null) throw new CodedError('function/unknown', name);
    return stored;
  }

  async stage(name: string, index: number, part: Buffer): Promise<void> {
    await mkdir(this.#path(name), { recursive: true, mode: 0o700 });
    await writeFile(this.#path(name, `${index}.part`), part);
  }

  /** Replaces the function by the staged module. A refusal leaves the previous one in place. */
  async install({ definition, sha256, partCount }: Deployment): Promise<void> {
    const stored = record.parse({ version: 1, definition, sha256 });
    const { name } = definition;
    const previous = await this.read(name).catch(() => null);
    let kept = previous;
    try {
      if (previous === null && (await this.names()).length >= functionLimits.countMax) {
        throw refused(name, `the host has ${functionLimits.countMax} functions already`);
      }
      await this.#checkGrants(definition);
      if (previous?.sha256 !== sha256) {
        await writeDurably(this.#path(name, sha256), await this.#staged(name, partCount, sha256));
      }
      await this.prepare(stored);
      await writeDurably(this.#path(name, recordName), JSON.stringify(stored));
      kept = stored;
    } finally {
      for (const file of await readdir(this.#path(name))) {
        const isKept = kept !== null && (file === recordName || file.startsWith(kept.sha256));
        if (!isKept) await rm(this.#path(name, file), { force: true });
      }
    }
  }

  async #staged(name: string, partCount: number, sha256: string): Promise<Buffer> {
    const parts = await Promise.all(Array.from({ length: partCount },
      (_, index) => readFile(this.#path(name, `${index}.part`))));
    const module = await promisify(gunzip)(
      Buffer.concat(parts), { maxOutputLength: functionLimits.moduleBytesMax }).catch(() => null);
    if (module !== null && hash('sha256', module) === sha256) return module;
    throw refused(name, 'the module arrived damaged; deploy it again');
  }

  async #checkGrants({ name, directories }: FunctionDefinition): Promise<void> {
    for (const { path } of directories) {
      // A link must not lead out of the allowed folders.
      const real = join(await realpath(path).catch(() => '/'), '/');
      if (this.#grantable.some((root) => real.startsWith(join(root, '/')))) continue;
      throw refused(name, `${path} is not a folder within the "functionDirectories" of the host's `
        + `configuration (${this.#grantable.join(', ') || 'none'})`);
    }
  }

  /** Checks the grants as they are now, and returns the path of the native code. */
  async prepare(stored: StoredFunction): Promise<string> {
    const { definition, sha256 } = stored;
    await this.#checkGrants(definition);
    const path = this.#codePath(stored);
    if (!existsSync(path)) {
      const module = await readFile(this.#path(definition.name, sha256));
      await writeDurably(path, await compileModule(definition.name, module));
    }
    return path;
  }

  /** Returns false if there was no such function. */
  async remove(name: string): Promise<boolean> {
    const existed = existsSync(this.#path(name, recordName));
    await rm(this.#path(name), { recursive: true, force: true });
    return existed;
  }
}
