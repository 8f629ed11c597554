/** Temporal's real schema tool on a real PostgreSQL, stopped between two statements. */
import { join } from 'node:path';
import type { Client } from 'pg';
import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { connectLocally, prepareSchemas } from '../../../infra/temporal/postgresql.ts';
import type { LocalSocket } from '../../../infra/temporal/postgresql.ts';
import { temporalDatabases, temporalRole } from '../../../infra/temporal/server-config.ts';
import { missingForCluster } from '../../cluster/production-servers.ts';
import { describeWith } from '../../support/lab-needs.ts';
import { startPostgres } from '../../support/postgres.ts';
import type { Postgres } from '../../support/postgres.ts';

const { temporal, visibility } = temporalDatabases;

describeWith("the creation of Temporal's schemas", missingForCluster(), () => {
  let postgres: Postgres;
  let socket: LocalSocket;
  async function using<T>(user: string, database: string, work: (client: Client) => Promise<T>): Promise<T> {
    const client = await connectLocally(socket, user, database);
    return work(client).finally(() => client.end());
  }
  const sql = (database: string, text: string) => using('postgres', database, async (client) => (await client.query(text)).rows);
  const prepare = () => using(temporalRole, temporal, (client) => prepareSchemas(client, socket, new AbortController().signal));
  const layouts = () => Promise.all([temporal, visibility].map((database) => sql(database, `
    SELECT table_name || ' ' || column_name || ' ' || data_type AS part FROM information_schema.columns WHERE table_schema = 'public'
    UNION SELECT indexdef FROM pg_indexes WHERE schemaname = 'public' UNION SELECT curr_version FROM schema_version ORDER BY 1`)));
  async function emptyDatabases() {
    for (const name of [temporal, visibility]) {
      await postgres.primary.sql(`DROP DATABASE IF EXISTS ${name} WITH (FORCE)`);
      await postgres.primary.sql(`CREATE DATABASE ${name} OWNER ${temporalRole}`);
    }
  }

  let undisturbed: unknown;
  beforeAll(async () => {
    postgres = await startPostgres();
    const [{ port }] = await postgres.primary.sql('SHOW port');
    socket = { socketDir: join(postgres.dir, 'primary'), port: Number(port) };
    await postgres.primary.sql(`CREATE USER ${temporalRole}`);
    await emptyDatabases();
    await prepare();
    undisturbed = await layouts();
  });
  beforeEach(emptyDatabases);
  afterAll(() => postgres?.close());

  it.each([
    [temporal, 'CREATE TABLE shards'], [temporal, 'DROP immutable_data_encoding'], [visibility, 'DROP INDEX by_root_run_id'],
  ])('starts over after it has stopped in %s before %s', async (database, statement) => {
    await sql(database, `CREATE FUNCTION cut() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
        IF current_query() LIKE '%${statement}%' THEN RAISE 'cut short'; END IF; END $$;
      CREATE EVENT TRIGGER cut ON ddl_command_start EXECUTE FUNCTION cut()`);
    await expect(prepare()).rejects.toThrow(new RegExp(`^[^\n]*database ${database}: .*cut short[^\n]*$`));
    await sql(database, 'DROP EVENT TRIGGER cut');
    await prepare();
    expect(await layouts()).toEqual(undisturbed);
  });

  it('keeps databases that a server has used, even without the record of its version', async () => {
    await prepare();
    await sql(temporal, `DROP TABLE novacron_server; INSERT INTO namespaces (partition_id, id, name, notification_version, data, data_encoding, is_global)
      VALUES (54321, 'a', 'kept', 1, '', 'Proto3', false)`);
    await prepare();
    expect(await sql(temporal, 'SELECT name FROM namespaces')).toEqual([{ name: 'kept' }]);
  });
});
