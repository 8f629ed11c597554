/** A service's schema in PostgreSQL. Calls run one at a time, and connect again after a failure. */
import type { Client } from 'pg';
import { readConfigFile } from '../input-file.ts';
import { databaseAccess } from './access.ts';
import { connectToPrimary, disconnect } from './primary.ts';

export type Query = <Row = unknown>(text: string, values?: unknown[]) => Promise<Row[]>;
type Work<Result> = (query: Query) => Promise<Result>;

const queryOf = (client: Client): Query =>
  async (text, values) => (await client.query(text, values)).rows;

async function underLock<Result>(client: Client, work: Work<Result>): Promise<Result> {
  await client.query('BEGIN ISOLATION LEVEL READ COMMITTED; '
    + 'SELECT pg_advisory_xact_lock(hashtext(current_user))');
  const result = await work(queryOf(client));
  // A commit whose wait for the standby is cancelled succeeds, with only a warning.
  const warnings: unknown[] = [];
  const note = ({ message }: { message: unknown }): void => void warnings.push(message);
  client.on('notice', note);
  // Only a transaction that writes waits for the standby.
  await client.query('UPDATE schema_version SET version = version; COMMIT');
  client.off('notice', note);
  if (warnings.length > 0) throw new Error(`a commit is not confirmed: ${warnings.join('; ')}`);
  return result;
}

/** A later release's tables are accepted, because machines are upgraded one at a time. */
async function migrate(query: Query, migrations: readonly string[]): Promise<void> {
  await query('CREATE TABLE IF NOT EXISTS schema_version AS SELECT 0 AS version');
  const [found] = await query<{ version: number }>('SELECT version FROM schema_version');
  for (const step of migrations.slice(found?.version)) {
    await query(`${step}; UPDATE schema_version SET version = version + 1`);
  }
}

export class Database {
  readonly #accessPath: string;
  readonly #migrations: readonly string[];
  #client: Client | null = null;
  #queue: Promise<unknown> = Promise.resolve();
  #failure: { readonly error: unknown } | null = null;
  #isClosed = false;

  /** `migrations` may only grow. Needs no server. Failure: input/invalid for a wrong file. */
  constructor(accessPath: string, migrations: readonly string[]) {
    readConfigFile({ path: accessPath, schema: databaseAccess });
    this.#accessPath = accessPath;
    this.#migrations = migrations;
  }

  /** It can see a commit that no standby has yet, and that a failover will undo. */
  read<Result>(work: Work<Result>): Promise<Result> {
    return this.#run((client) => work(queryOf(client)));
  }

  /**
   * One transaction under the schema's lock. If it returns, all that it wrote or read is
   * replicated. If it throws, it may have been committed nevertheless.
   */
  write<Result>(work: Work<Result>): Promise<Result> {
    return this.#run((client) => underLock(client, work));
  }

  close(): void {
    this.#isClosed = true;
    this.#disconnect();
  }

  #disconnect(): void {
    if (this.#client !== null) disconnect(this.#client);
    this.#client = null;
  }

  async #connect(): Promise<Client> {
    if (!this.#isClosed) {
      const access = readConfigFile({ path: this.#accessPath, schema: databaseAccess });
      this.#client = await connectToPrimary(access);
    }
    const client = this.#client;
    if (client === null || this.#isClosed) throw new Error('the service is stopping');
    await underLock(client, (query) => migrate(query, this.#migrations));
    return client;
  }

  #run<Result>(use: (client: Client) => Promise<Result>): Promise<Result> {
    const earlier = this.#failure;
    const result = this.#queue.then(async () => {
      // Calls that waited behind a failure share it, so that their timeouts do not add up.
      if (this.#failure !== earlier) throw this.#failure?.error;
      try {
        return await use(this.#client ?? await this.#connect());
      } catch (error) {
        this.#failure = { error };
        this.#disconnect();
        throw error;
      }
    });
    this.#queue = result.catch(() => undefined);
    return result;
  }
}
