/**
 * One audit log for several servers. The database orders the records, and each server's files
 * follow it. Reads and backups use the files, so they need no database. The files get a record only
 * after a commit that the standby has confirmed, so no checkpoint covers what a failover undoes.
 */
import { randomUUID } from 'node:crypto';
import { rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from 'pino';
import type { AuditHead, AuditRecord, NewRecord } from '../../../../contracts/api/audit.ts';
import { CodedError } from '../../../../contracts/failures.ts';
import { Database } from '../../../../lib/database/database.ts';
import { endsWithin, Follower } from '../../../../lib/database/follower.ts';
import { AuditLog, beginLog } from '../audit-log.ts';
import type { Audit, AuditStore } from '../store.ts';
import { exchange, isInStep } from './exchange.ts';
import type { Entry } from './exchange.ts';
import { failoverMsMax, SharedPositions } from './shared-positions.ts';
import { apiMigrations, leafCountMax, readHead } from './tables.ts';
import type { Head } from './tables.ts';

/** The wait of a reply that can do without the database. */
const briefMs = 2_000;
const waitingCountMax = 10_000;

interface Settings {
  readonly stateDir: string;
  readonly databasePath: string;
  readonly log: Pick<Logger, 'info' | 'warn' | 'error'>;
  readonly now: () => number;
  readonly segmentBytes?: number;
  readonly appendMsMax?: number;
}

const openCopy = ({ stateDir, now, segmentBytes }: Settings): Promise<AuditLog> =>
  AuditLog.open(join(stateDir, 'audit'), now, segmentBytes);

class SharedLog implements Audit {
  readonly positions: SharedPositions;
  readonly #settings: Settings;
  readonly #database: Database;
  readonly #follower: Follower;
  /** A record stays until it is written, even if its caller has given up. */
  readonly #waiting = new Map<string, Entry & PromiseWithResolvers<void>>();
  #copy: AuditLog;
  /** False while a new copy is being filled, whose checkpoint would look like a rewritten log. */
  #isReadable: boolean;

  constructor(settings: Settings, database: Database, copy: AuditLog) {
    const { stateDir: dir, log } = this.#settings = settings;
    this.#database = database;
    this.#copy = copy;
    this.#isReadable = copy.size > 0;
    this.positions = new SharedPositions(database, dir);
    this.#follower = new Follower(
      { dir, log, subject: 'the audit log', everyMs: 1_000, round: () => this.#round() });
  }

  get size(): number {
    return this.#copy.size;
  }

  get first(): number {
    return this.#copy.first;
  }

  head(): AuditHead {
    return this.#copy.head();
  }

  lines(from: number, until: number): Promise<string[]> {
    return this.#copy.lines(from, until);
  }

  records(from: number, until: number): Promise<AuditRecord[]> {
    return this.#copy.records(from, until);
  }

  async append(record: NewRecord, id?: string): Promise<void> {
    const written = this.#enqueue(record, id);
    void this.#follower.catchUp(0);
    const { appendMsMax = failoverMsMax } = this.#settings;
    if (!await endsWithin(written, appendMsMax)) throw this.#failure('the record is still waiting');
  }

  async appendSoon(record: NewRecord): Promise<void> {
    await Promise.race([this.#enqueue(record), this.#follower.catchUp(briefMs)]);
  }

  async refresh(): Promise<void> {
    await this.#follower.catchUp(briefMs);
    if (!this.#isReadable) throw this.#failure('this server has no copy of the log yet');
  }

  async close(): Promise<void> {
    this.positions.close();
    if (this.#waiting.size > 0) await this.#follower.catchUp(briefMs);
    this.#database.close();
    await this.#follower.stop();
    for (const { record, reject } of this.#waiting.values()) {
      this.#settings.log.error(record, 'stopped before the database confirmed this audit record');
      reject(this.#failure('the server is stopping'));
    }
    await this.#copy.close();
  }

  #failure(what: string): CodedError {
    return new CodedError('audit/unreachable',
      `${what}: ${this.#follower.problem ?? 'the database is slow'}`);
  }

  #enqueue(record: NewRecord, id: string = randomUUID()): Promise<void> {
    if (this.#waiting.size >= waitingCountMax) throw this.#failure('too many records are waiting');
    const entry = this.#waiting.get(id)
      ?? { id, record, atMs: this.#settings.now(), ...Promise.withResolvers<void>() };
    this.#waiting.set(id, entry);
    return entry.promise;
  }

  async #round(): Promise<void> {
    let isDone =
      this.#waiting.size === 0 && isInStep(this.#copy, await this.#database.read(readHead));
    while (!isDone) isDone = await this.#exchange();
    this.#isReadable = true;
    await this.positions.follow();
  }

  /** Returns whether the copy has reached the end of the log. */
  async #exchange(): Promise<boolean> {
    const [copy, entries] = [this.#copy, [...this.#waiting.values()].slice(0, leafCountMax)];
    const outcome = await this.#database.write((query) =>
      exchange(query, copy, entries, () => this.positions.import(query, copy.size)));
    await (outcome.kind === 'foreign' ? this.#replace(outcome.head) : copy.extend(outcome.leaves));
    if (outcome.kind !== 'complete') return false;
    for (const { id, resolve } of entries) {
      this.#waiting.delete(id);
      resolve();
    }
    return true;
  }

  /** Begins a new copy. The old one is evidence, unless it is empty. */
  async #replace({ keyPem, start }: Head): Promise<void> {
    const { stateDir, log, now } = this.#settings;
    const dir = join(stateDir, 'audit');
    const [next, path] = [`${dir}.next`, `${dir}.replaced-${now()}`];
    this.#isReadable = false;
    await beginLog(next, keyPem, start);
    await this.#copy.close();
    try {
      await rename(dir, path);
      if (this.#copy.size === 0) await rm(path, { recursive: true });
      else {
        log.error({ path }, "the database's audit log does not continue this server's copy, "
          + 'which was moved aside: keep it, and compare it with an export');
      }
      await rename(next, dir);
    } finally {
      this.#copy = await openCopy(this.#settings);
    }
  }
}

/** Does not wait for the database. Failure: audit/damaged for an altered copy. */
export async function openSharedStore(settings: Settings): Promise<AuditStore> {
  const database = new Database(settings.databasePath, apiMigrations);
  const audit = new SharedLog(settings, database, await openCopy(settings));
  return { audit, positions: audit.positions };
}
