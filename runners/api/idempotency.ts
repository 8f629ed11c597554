/** Remembers for a day which operation each `Idempotency-Key` started, one small file per key. */
import { hash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { apiLimits } from '../../contracts/api/requests.ts';
import { CodedError } from '../../contracts/failures.ts';
import { secretFileMode, writeFileAtomically } from '../../lib/atomic-file.ts';
import { canonicalJson } from '../../lib/canonical-json.ts';

interface Use {
  readonly digest: string;
  readonly operationId: string;
}

export class IdempotencyKeys {
  readonly #dir: string;
  readonly #pending = new Map<string, Promise<Use>>();

  constructor(dir: string) {
    this.#dir = dir;
    mkdirSync(dir, { recursive: true });
  }

  /** Returns the id of the operation that this key started, calling `start` if there is none. */
  async once(
    { actor, key, request }: { actor: string; key: string; request: object },
    start: () => Promise<string>,
  ): Promise<string> {
    const path = join(this.#dir, hash('sha256', `${actor}\n${key}`));
    const digest = hash('sha256', canonicalJson(request));
    if (!this.#pending.has(path)) {
      this.#pending.set(path,
        this.#use(path, digest, start).finally(() => this.#pending.delete(path)));
    }
    const use = await this.#pending.get(path)!;
    if (use.digest === digest) return use.operationId;
    throw new CodedError('api/key-reused', `${key} was sent with another route or body`);
  }

  async dropExpired(nowMs: number): Promise<void> {
    for (const path of (await readdir(this.#dir)).map((name) => join(this.#dir, name))) {
      if (nowMs - (await stat(path)).mtimeMs > apiLimits.idempotencyKeyLifeMs) await rm(path);
    }
  }

  async #use(path: string, digest: string, start: () => Promise<string>): Promise<Use> {
    if (existsSync(path)) return JSON.parse(readFileSync(path, 'utf8')) as Use;
    const use = { digest, operationId: await start() };
    await writeFileAtomically({ path, data: JSON.stringify(use), mode: secretFileMode });
    return use;
  }
}
