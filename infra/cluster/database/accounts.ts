/** Creates the roles and databases of NovaCron's services on the primary. It may be repeated. */
import { readFileSync } from 'node:fs';
import { escapeLiteral } from 'pg';
import { databaseRunDir } from '../../../contracts/status/database-health.ts';
import { connectLocally } from '../../temporal/postgresql.ts';
import { temporalDatabases, temporalRole } from '../../temporal/server-config.ts';
import { ports } from '../machine.ts';
import { credentialFiles, databaseClients, recordsDatabase, roleOf } from './config.ts';
import type { DatabaseClient, DatabaseConfig } from './config.ts';

/** PostgreSQL has no IF NOT EXISTS for roles and databases. */
const duplicateCodes = ['42710', '42P04'];

async function execute(database: string, statements: readonly string[]): Promise<void> {
  const socket = { socketDir: databaseRunDir, port: ports.postgresql };
  const client = await connectLocally(socket, 'postgres', database);
  try {
    await client.query('SET log_min_messages = fatal');
    for (const statement of statements) {
      await client.query(statement).catch((error: { code?: string }) => {
        if (!duplicateCodes.includes(error.code ?? '')) throw error;
      });
    }
  } finally {
    await client.end();
  }
}

/** Each role gets its login last, so that no service finds a half-made database. */
export async function createAccounts({ credentialsDir }: DatabaseConfig): Promise<void> {
  const passwords = JSON.parse(readFileSync(credentialFiles(credentialsDir).passwords, 'utf8')) as
    Record<DatabaseClient, string>;
  await execute('postgres', [
    ...[temporalRole, ...databaseClients.map(roleOf)].map((role) => `CREATE ROLE ${role}`),
    ...Object.values(temporalDatabases)
      .map((name) => `CREATE DATABASE ${name} OWNER ${temporalRole}`),
    `ALTER ROLE ${temporalRole} LOGIN`, `CREATE DATABASE ${recordsDatabase}`,
  ]);
  await execute(recordsDatabase, databaseClients.flatMap((client) => [
    `CREATE SCHEMA IF NOT EXISTS AUTHORIZATION ${roleOf(client)}`,
    `ALTER ROLE ${roleOf(client)} LOGIN PASSWORD ${escapeLiteral(passwords[client])}`,
  ]));
}
