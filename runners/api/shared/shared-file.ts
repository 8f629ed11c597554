/**
 * One kind of the ledger's records, with a copy in memory and in a file. The copy serves while the
 * ledger is down, also after a restart. Release 0.2.0 kept the records in the same file.
 */
import { join } from 'node:path';
import type { Logger } from 'pino';
import { failureOfError, hasCode } from '../../../client/failure-of-error.ts';
import { readRecords, writeRecord, writeRecords } from '../../../client/ledger/records.ts';
import type { RecordLedger } from '../../../client/ledger/records.ts';
import type { RecordKind, RecordSet } from '../../../contracts/api/records.ts';
import { CodedError, type FailureReport } from '../../../contracts/failures.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';
import { StateFile } from '../state-file.ts';
import { importOnce } from './import.ts';

/** A ledger replies within milliseconds, so a request does not wait longer for it. */
const waitMsMax = 2_000;
const attemptCountMax = 20;
const keptRemovalCountMax = 10_000;

export interface SharedFileOptions<Value> {
  readonly of: RecordKind;
  readonly stateDir: string;
  /** The file's name without `.json`. */
  readonly stem: string;
  /** Identifies the state directory, and any copy of it. */
  readonly source: string;
  readonly ledger: () => Promise<RecordLedger>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
  readonly now: () => number;
  /** Repeats a forced change that a restored ledger has lost. For unique names, or with `merge`. */
  readonly keepsForced?: boolean;
  /** Combines a forced value with the ledger's. By default the forced one wins. */
  readonly merge?: (forced: Value, stored: Value) => Value;
}

const isSame = (a: unknown, b: unknown): boolean =>
  a === b || canonicalJson(a ?? null) === canonicalJson(b ?? null);

export class SharedFile<Value> {
  /** When the newest successful comparison with the ledger began. */
  confirmedAtMs: number | undefined;
  /** Why the last comparison failed. */
  failure: FailureReport | null = null;
  readonly #options: SharedFileOptions<Value>;
  readonly #copy: StateFile<Value>;
  /** Changes that hold on this server whatever the ledger has; null is a removal. */
  readonly #forced: StateFile<Value | null>;
  #stored: RecordSet<Value> | undefined;
  #records: ReadonlyMap<string, Value> = new Map();
  #isCopyDue = false;
  #last: Promise<unknown> = Promise.resolve();
  #nextSync: Promise<void> | undefined;

  constructor(options: SharedFileOptions<Value>) {
    const { stateDir, stem } = options;
    this.#options = options;
    this.#copy = new StateFile(join(stateDir, `${stem}.json`));
    this.#forced = new StateFile(join(stateDir, `${stem}.forced.json`));
    this.#show(this.#copy.records);
  }

  get records(): ReadonlyMap<string, Value> {
    return this.#records;
  }

  /** The ledger's records of this moment, or the copy if the ledger does not reply. */
  async latest(): Promise<ReadonlyMap<string, Value>> {
    if (this.failure !== null) return this.#records;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, waitMsMax);
    await Promise.race([this.sync().catch(() => undefined), promise]);
    clearTimeout(timer);
    return this.#records;
  }

  /** Failures: ownership/unreachable, ownership/outdated. */
  sync(): Promise<void> {
    return this.#nextSync ??= this.#inTurn(() => {
      this.#nextSync = undefined;
      return this.#sync();
    });
  }

  /**
   * Applies `edit` to a copy and stores up to 16 changes, as one step among those of all servers.
   * `edit` runs again if another server was first. Failures: as for `sync`, and input/invalid.
   */
  update<Result>(edit: (records: Map<string, Value>) => Result): Promise<Result> {
    const { of, ledger } = this.#options;
    return this.#inTurn(async () => {
      for (let attempt = 0; attempt < attemptCountMax; attempt += 1) {
        await this.#sync();
        const [before, after] = [this.#records, new Map(this.#records)];
        const result = edit(after);
        const versions = new Map(this.#stored!.records.map((one) => [one.name, one.version]));
        const [first, ...rest] = [...new Set([...before.keys(), ...after.keys()])]
          .filter((name) => !isSame(before.get(name), after.get(name)))
          .map((name) =>
            ({ of, name, value: after.get(name) ?? null, ifVersion: versions.get(name) ?? 0 }));
        if (first === undefined) return result;
        const writes = [{ ...first, ifRevision: this.#stored!.revision }, ...rest];
        if ((await writeRecords(await ledger(), writes)).length === 0) continue;
        // If another server undoes the change, the old revision returns.
        this.#stored = undefined;
        this.#show(after);
        // The change is durable, and the next comparison writes the file again.
        await this.#writeCopy().catch(() => undefined);
        return result;
      }
      throw new CodedError('api/rate', `other API servers keep changing the ${of} records`);
    });
  }

  /**
   * For changes that take access away, which must not wait for the ledger. They hold here at once.
   * Returns why other servers do not have them yet, or null.
   */
  async force(changes: readonly (readonly [string, Value | null])[]): Promise<string | null> {
    if (changes.length === 0) return null;
    await this.#forced.update((forced) => {
      for (const [name, value] of changes) forced.set(name, value);
      for (const name of forced.keys()) if (forced.size > keptRemovalCountMax) forced.delete(name);
    });
    this.#show(this.#records);
    await this.#writeCopy();
    // No server can have read them from a ledger that is too old.
    return this.sync().then(() => null, (error: unknown) =>
      (hasCode(error, 'ownership/outdated') ? null : failureOfError(error).detail));
  }

  async #sync(): Promise<void> {
    const startedAtMs = this.#options.now();
    try {
      const ledger = await this.#options.ledger();
      await this.#read(ledger);
      await this.#pushForced(ledger);
      this.failure = null;
      this.confirmedAtMs = startedAtMs;
    } catch (error) {
      this.failure = failureOfError(error);
      if (this.failure.code === 'ownership/outdated') this.confirmedAtMs = startedAtMs;
      throw error;
    }
    await this.#writeCopy();
  }

  async #read(ledger: RecordLedger): Promise<void> {
    const { of } = this.#options;
    const unlessRevision = this.#stored?.revision;
    let stored = await readRecords<Value>(ledger, { of, unlessRevision });
    if (stored.revision === unlessRevision) return;
    // Checked at every change, because a restored ledger may predate the import.
    if (await importOnce(ledger, { ...this.#options, records: () => this.#records })) {
      stored = await readRecords<Value>(ledger, { of });
    }
    this.#stored = stored;
    this.#show(new Map(stored.records.map(({ name, value }) => [name, value])));
  }

  /** What is not stored now stays forced, and the next comparison tries again. */
  async #pushForced(ledger: RecordLedger): Promise<void> {
    const { of, keepsForced = false } = this.#options;
    const forced = this.#forced.records;
    if (forced.size === 0) return;
    const stored = new Map(this.#stored!.records.map((record) => [record.name, record]));
    const done = new Map<string, Value | null>();
    let isChanged = false;
    for (const [name, own] of forced) {
      const { value: old, version: ifVersion = 0 } = stored.get(name) ?? {};
      const value = this.#merged(own, old);
      isChanged ||= !isSame(old, value);
      const version = isSame(old, value) ? ifVersion
        : await writeRecord(ledger, { of, name, value, ifVersion }).catch((error: unknown) => {
          if (!hasCode(error, 'input/invalid')) throw error;
        });
      if (version !== undefined) done.set(name, own);
    }
    if (isChanged) await this.#read(ledger);
    if (keepsForced || done.size === 0) return;
    await this.#forced.update((all) => {
      for (const [name, own] of done) if (all.get(name) === own) all.delete(name);
    });
  }

  #merged(forced: Value | null, stored: Value | undefined): Value | null {
    if (forced === null || stored === undefined) return forced;
    return this.#options.merge?.(forced, stored) ?? forced;
  }

  #show(base: ReadonlyMap<string, Value>): void {
    const records = new Map(base);
    for (const [name, forced] of this.#forced.records) {
      const value = this.#merged(forced, records.get(name));
      if (value === null) records.delete(name);
      else records.set(name, value);
    }
    this.#isCopyDue ||= records.size > 0 || this.#copy.records.size > 0;
    this.#records = records;
  }

  async #writeCopy(): Promise<void> {
    if (!this.#isCopyDue) return;
    const records = this.#records;
    await this.#copy.update((copy) => {
      copy.clear();
      for (const [name, value] of records) copy.set(name, value);
    });
    this.#isCopyDue = records !== this.#records;
  }

  #inTurn<Result>(action: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(action);
    this.#last = result.catch(() => undefined);
    return result;
  }
}
