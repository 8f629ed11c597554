/** Finds the primary among PostgreSQL's servers, and connects to it. */
import { Client } from 'pg';
import { readMachineList } from '../control-plane/machine-list.ts';
import type { DatabaseAccess } from './access.ts';

/** A lost machine sends nothing, so both sides need their own limits. */
const [connectMsMax, answerMsMax] = [4_000, 10_000];
const serverOptions = Object.entries({
  lock_timeout: '5s', idle_in_transaction_session_timeout: '10s', tcp_user_timeout: '15s',
  tcp_keepalives_idle: '5s', tcp_keepalives_interval: '2s', tcp_keepalives_count: '5',
  synchronous_commit: 'on', client_min_messages: 'warning', search_path: '"$user"',
}).map(([name, value]) => `-c ${name}=${value}`).join(' ');

/** `end` alone would wait for a server that is silent. */
export function disconnect(client: Client): void {
  void client.end();
  client.connection.stream.destroy();
}

async function connectIfPrimary(access: DatabaseAccess, host: string): Promise<Client> {
  const { port, name: database, user, password, caPem } = access;
  const client = new Client({
    host, port, database, user, password, ssl: { ca: caPem, rejectUnauthorized: true },
    options: serverOptions, connectionTimeoutMillis: connectMsMax, query_timeout: answerMsMax,
  });
  // The next query reports it.
  client.on('error', () => undefined);
  try {
    await client.connect();
    const { rows } = await client.query('SELECT 1 WHERE pg_is_in_recovery()');
    if (rows.length > 0) throw new Error('a standby');
    return client;
  } catch (error) {
    disconnect(client);
    throw new Error(`${host}: ${(error as Error).message}`, { cause: error });
  }
}

/** Asks all servers at once, so that a silent one delays nothing. */
export async function connectToPrimary(access: DatabaseAccess): Promise<Client> {
  const list = access.machineListDir === undefined ? null : readMachineList(access.machineListDir);
  const attempts = (list?.machines.map(({ address }) => address) ?? access.addresses)
    .map((host) => connectIfPrimary(access, host));
  const primary = await Promise.any(attempts).catch(({ errors }: { errors: Error[] }) => {
    throw new Error(`PostgreSQL has no primary on port ${access.port} (${
      errors.map(({ message }) => message).join('; ')})`);
  });
  for (const attempt of attempts) {
    void attempt.then((client) => client === primary || disconnect(client), () => undefined);
  }
  return primary;
}
