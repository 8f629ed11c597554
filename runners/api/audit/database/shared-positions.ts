/** Positions in the database, with a copy in files, and leases that give a job to one server. */
import { hash, randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Database, Query } from '../../../../lib/database/database.ts';
import { retryOnError } from '../../../../lib/poll.ts';
import { positionFiles, positionKinds } from '../store.ts';
import type { PositionKind, Positions } from '../store.ts';
import { readHead } from './tables.ts';

/** Longer than a failover of the database. */
export const failoverMsMax = 60_000;
const [leaseSeconds, renewAfterMs] = [25, 10_000];

interface Row {
  readonly kind: PositionKind;
  readonly value: Record<string, number>;
}

const put = (query: Query, kind: PositionKind, positions: Iterable<readonly [string, number]>) =>
  query<Row>('INSERT INTO positions VALUES ($1, $2) ON CONFLICT (kind) DO UPDATE SET value = $2 '
    + 'RETURNING *', [kind, Object.fromEntries(positions)]);

export class SharedPositions implements Positions {
  readonly #database: Database;
  readonly #files: ReturnType<typeof positionFiles>;
  readonly #holder = randomUUID();
  /** On the steady clock. */
  readonly #claimedAtMs = new Map<string, number>();
  /** Until then, the files may still have to be imported. */
  #hasFollowed = false;
  #isClosed = false;

  constructor(database: Database, stateDir: string) {
    this.#database = database;
    this.#files = positionFiles(stateDir);
  }

  of(kind: PositionKind): ReadonlyMap<string, number> {
    return this.#files[kind].records;
  }

  async update(...[kind, edit]: Parameters<Positions['update']>): Promise<void> {
    await retryOnError(async () => {
      if (!this.#hasFollowed) throw new Error('the database has not been reached yet');
      await this.#copy(await this.#database.write(async (query) => {
        const [row] = await query<Row>('SELECT * FROM positions WHERE kind = $1', [kind]);
        const positions = new Map(row === undefined ? this.of(kind) : Object.entries(row.value));
        edit(positions, (await readHead(query))?.tree.size ?? 0);
        return put(query, kind, positions);
      }));
    }, { timeoutMs: failoverMsMax, intervalMs: 250, isTransient: () => !this.#isClosed });
  }

  /** False while the database is down, which the audit log reports. */
  async claim(job: string): Promise<boolean> {
    const isFresh = (): boolean => !this.#isClosed
      && performance.now() - (this.#claimedAtMs.get(job) ?? -Infinity) < renewAfterMs;
    if (this.#hasFollowed && !isFresh()) await this.#lease(job).catch(() => undefined);
    return isFresh();
  }

  /** Part of the transaction that imports a log of `size` records. */
  async import(query: Query, size: number): Promise<void> {
    for (const kind of positionKinds) {
      // A backup reads the positions later than the log.
      const max = kind === 'webhooks' || kind === 'email-next' ? size : Infinity;
      await put(query, kind, [...this.of(kind)].map(([name, at]) => [name, Math.min(at, max)]));
    }
  }

  async follow(): Promise<void> {
    await this.#copy(await this.#database.read((query) =>
      query<Row>('SELECT * FROM positions WHERE kind = ANY($1)', [Object.keys(this.#files)])));
    this.#hasFollowed = true;
  }

  /** The leases are left to expire, because a webhook's request may still be open. */
  close(): void {
    this.#isClosed = true;
  }

  async #lease(job: string): Promise<void> {
    const [names, askedAtMs] = [[hash('sha256', job), this.#holder], performance.now()];
    const isTaken = async (query: Query): Promise<boolean> => (await query(
      'SELECT 1 FROM leases WHERE job = $1 AND holder <> $2 AND ends_at > now()', names,
    )).length > 0;
    const isGranted = !await this.#database.read(isTaken)
      && await this.#database.write(async (query) => {
        if (await isTaken(query)) return false;
        await query(`INSERT INTO leases VALUES ($1, $2, now() + interval '${leaseSeconds} seconds')
          ON CONFLICT (job) DO UPDATE SET holder = $2, ends_at = excluded.ends_at`, names);
        return true;
      });
    if (!isGranted) return;
    await this.follow();
    this.#claimedAtMs.set(job, askedAtMs);
  }

  async #copy(rows: readonly Row[]): Promise<void> {
    const changed = rows.filter(({ kind, value }) =>
      !isDeepStrictEqual(value, Object.fromEntries(this.of(kind))));
    await Promise.all(changed.map(({ kind, value }) => this.#files[kind].update((positions) => {
      positions.clear();
      for (const [name, position] of Object.entries(value)) positions.set(name, position);
    })));
  }
}
