/** The embedded Temporal's two databases, in the PostgreSQL of its own machine. */
import { execFile, type ExecFileException } from 'node:child_process';
import { promisify } from 'node:util';
import { Client } from 'pg';
import { CodedError } from '../../contracts/failures.ts';
import { minorOf, packagedVersion } from './database.ts';
import { temporalFiles } from './programs.ts';
import { loopback, postgresqlPlugin, temporalDatabases, temporalRole } from './server-config.ts';

const connectMsMax = 10_000;
const undefinedTable = '42P01';

export interface LocalSocket {
  readonly socketDir: string;
  readonly port: number;
}

/** PostgreSQL knows the caller by its uid. A lost connection shows as the event `end`. */
export async function connectLocally(
  { socketDir: host, port }: LocalSocket, user: string, database: string,
): Promise<Client> {
  const client = new Client({ host, port, user, database, connectionTimeoutMillis: connectMsMax });
  await client.on('error', () => undefined).connect();
  return client;
}

/** Null if the table is empty or missing. */
const firstValue = (client: Client, column: string, table: string): Promise<string | null> =>
  client.query<{ value: string }>(`SELECT ${column} AS value FROM ${table} LIMIT 1`).then(
    ({ rows }) => rows[0]?.value ?? null,
    (error: Error & { code?: string }) =>
      (error.code === undefinedTable ? null : Promise.reject(error)));

/** The newest server that has run on this database; null for none. */
const recordedVersion = (client: Client): Promise<string | null> =>
  firstValue(client, 'version', 'novacron_server');

/** One minor version back is allowed too, for a failover in the middle of an upgrade. */
export function requireNeighbour(recorded: string | null, packaged: string): void {
  if (recorded === null || Math.abs(minorOf(packaged) - minorOf(recorded)) <= 1) return;
  throw new CodedError('input/invalid', `the database belongs to Temporal ${recorded}, and this `
    + `package has ${packaged}. Temporal moves one minor version at a time: install the releases `
    + 'of NovaCron in between, or switch back with `update-alternatives --config novacron`');
}

/** For root, before an upgrade. If the database is down, the server checks at its start. */
export async function checkSchemas(socket: LocalSocket): Promise<void> {
  const client =
    await connectLocally(socket, 'postgres', temporalDatabases.temporal).catch(() => null);
  if (client === null) return;
  const recorded = await recordedVersion(client).finally(() => client.end());
  requireNeighbour(recorded, await packagedVersion());
}

/** The tool logs every statement, and the reason for a failure last. */
const toolFailure = (database: string, error: ExecFileException): CodedError =>
  new CodedError('internal', `Temporal's schema tool failed on the database ${database}: ${
    error.signal ?? error.message.trim().split('\n').at(-1)}`, error);

/** Creates or upgrades both schemas. */
export async function prepareSchemas(
  client: Client, { socketDir, port }: LocalSocket, signal: AbortSignal,
): Promise<void> {
  const [recorded, packaged] = [await recordedVersion(client), await packagedVersion()];
  requireNeighbour(recorded, packaged);
  if (recorded === packaged || minorOf(recorded ?? packaged) > minorOf(packaged)) return;
  // The tool uses no transactions, and cannot repeat an INSERT or a DROP. So an interrupted
  // creation starts over. That loses nothing: a server's first act is to register a namespace.
  const isUnused = recorded === null && await firstValue(client, 'name', 'namespaces') === null;
  for (const [schema, database] of Object.entries(temporalDatabases)) {
    const tool = (...args: string[]): Promise<unknown> =>
      promisify(execFile)(temporalFiles.sqlTool, [
        '--plugin', postgresqlPlugin, '--ep', loopback, '--port', String(port), '--db', database,
        '--user', temporalRole, '--connect-attributes', `host=${socketDir}`, ...args,
      ], { signal, maxBuffer: Infinity })
        .catch((error: ExecFileException) => Promise.reject(toolFailure(database, error)));
    await tool('setup-schema', '--version', '0.0', ...isUnused ? ['--overwrite'] : []);
    await tool('update-schema', '--schema-name', `postgresql/v12/${schema}`);
  }
  await client.query(`DROP TABLE IF EXISTS novacron_server;
    CREATE TABLE novacron_server AS SELECT ${client.escapeLiteral(packaged)}::text AS version`);
}

/**
 * Returns a connection once this machine has the primary. A primary becomes a standby only by a
 * restart, so the role lasts as long as the connection.
 */
export async function connectIfPrimary(socket: LocalSocket): Promise<Client | null> {
  const client =
    await connectLocally(socket, temporalRole, temporalDatabases.temporal).catch(() => null);
  const answer = await client?.query('SELECT WHERE NOT pg_is_in_recovery()').catch(() => null);
  if (answer?.rowCount === 1) return client;
  await client?.end();
  return null;
}
