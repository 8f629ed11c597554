/**
 * Remembers for a day which operation each `Idempotency-Key` started, in the ledger. A key that the
 * ledger is too old or too full for goes into a file of this server, as all did in release 0.2.0.
 */
import { hash, randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { hasCode } from '../../../client/failure-of-error.ts';
import { readRecord, readRecords, writeRecord } from '../../../client/ledger/records.ts';
import type { RecordLedger } from '../../../client/ledger/records.ts';
import { apiLimits } from '../../../contracts/api/requests.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { secretFileMode, writeFileAtomically } from '../../../lib/atomic-file.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';

const of = 'idempotency-key';
/** After this long without a renewal, the server that claimed a key has died. */
const claimMsMax = 15_000;
/** A start may wait for a failover of the audit log's database. */
const renewEveryMs = 4_000;
const claimPollMs = 100;

interface Use {
  readonly digest: string;
  readonly operationId: string;
}

/** A server is starting the operation. */
interface Claim {
  readonly claimId: string;
}

interface Work {
  /** Throws if the caller may not start it, so that a refused request writes nothing. */
  readonly check: () => Promise<unknown>;
  /** Returns the operation's id. */
  readonly start: () => Promise<string>;
}

interface Parts {
  readonly dir: string;
  readonly ledger: () => Promise<RecordLedger>;
  readonly now: () => number;
}

export class IdempotencyKeys {
  readonly #parts: Parts;
  readonly #pending = new Map<string, Promise<Use>>();

  constructor(parts: Parts) {
    this.#parts = parts;
    mkdirSync(parts.dir, { recursive: true });
  }

  /** Returns the id of the operation that this key started, and starts one if there is none. */
  async once(
    { actor, key, request }: { actor: string; key: string; request: object }, work: Work,
  ): Promise<string> {
    const name = hash('sha256', `${actor}\n${key}`);
    const digest = hash('sha256', canonicalJson(request));
    if (!this.#pending.has(name)) {
      this.#pending.set(name,
        this.#use(name, digest, work).finally(() => this.#pending.delete(name)));
    }
    const use = await this.#pending.get(name)!;
    if (use.digest === digest) return use.operationId;
    throw new CodedError('api/key-reused', `${key} was sent with another route or body`);
  }

  async dropExpired(nowMs: number): Promise<void> {
    const { dir } = this.#parts;
    const isExpired = (atMs: number): boolean => nowMs - atMs > apiLimits.idempotencyKeyLifeMs;
    for (const path of (await readdir(dir)).map((name) => join(dir, name))) {
      if (isExpired((await stat(path)).mtimeMs)) await rm(path);
    }
    const ledger = await this.#parts.ledger();
    for (const { name, version, changedAtMs } of (await readRecords(ledger, { of })).records) {
      if (!isExpired(changedAtMs)) continue;
      await writeRecord(ledger, { of, name, value: null, ifVersion: version });
    }
  }

  async #use(name: string, digest: string, { check, start }: Work): Promise<Use> {
    const path = join(this.#parts.dir, name);
    if (existsSync(path)) return JSON.parse(readFileSync(path, 'utf8')) as Use;
    const claimed = await this.#claim(name, check);
    if (typeof claimed === 'object') return claimed;
    let version = Promise.resolve(claimed);
    const write = async (value: Use | Claim | null, ifVersion: number) =>
      writeRecord(await this.#parts.ledger(), { of, name, value, ifVersion });
    const renew = async (held: number): Promise<number | undefined> => {
      const claimId = randomUUID();
      return write({ claimId }, held).catch(async () => {
        // The write may have happened although its reply was lost.
        const found = await readRecord<Partial<Claim>>(await this.#parts.ledger(), of, name);
        return found?.value.claimId === claimId ? found.version : held;
      }).catch(() => held);
    };
    const renewal = setInterval(() => {
      version = version.then((held) => (held === undefined ? held : renew(held)));
    }, renewEveryMs).unref();
    const replaceClaim = async (value: Use | null): Promise<boolean> => {
      clearInterval(renewal);
      const held = await version;
      return held !== undefined && write(value, held).then(Boolean, () => false);
    };
    const operationId = await start().catch(async (error: unknown) => {
      await replaceClaim(null);
      throw error;
    });
    const use = { digest, operationId };
    if (await replaceClaim(use)) return use;
    await writeFileAtomically({ path, data: JSON.stringify(use), mode: secretFileMode });
    return use;
  }

  /** Returns the key's earlier use, or the version of a new claim, or undefined for no room. */
  async #claim(name: string, check: Work['check']): Promise<Use | number | undefined> {
    const { now } = this.#parts;
    const ledger = await this.#parts.ledger();
    const noRoom = (error: unknown): null => {
      if (hasCode(error, 'ownership/outdated') || hasCode(error, 'input/invalid')) return null;
      throw error;
    };
    for (let seen = { version: 0, atMs: now() }; ; await sleep(claimPollMs)) {
      const record = await readRecord<Use | Claim>(ledger, of, name).catch(noRoom);
      if (record === null) return undefined;
      if (record !== undefined && 'operationId' in record.value) return record.value;
      const ifVersion = record?.version ?? 0;
      if (ifVersion !== seen.version) seen = { version: ifVersion, atMs: now() };
      if (record !== undefined && now() - seen.atMs < claimMsMax) continue;
      await check();
      const value: Claim = { claimId: randomUUID() };
      const version = await writeRecord(ledger, { of, name, value, ifVersion }).catch(noRoom);
      if (version !== undefined) return version ?? undefined;
    }
  }
}
