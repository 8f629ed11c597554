/** Real PostgreSQL servers on loopback addresses, with TLS and a schema for each user. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Client } from 'pg';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { retryOnError } from '../../lib/poll.ts';
import { freePort } from '../../runners/free-port.ts';

const run = promisify(execFile);
const isRoot = process.getuid?.() === 0;

/** PostgreSQL refuses to run as root. */
function command(name: string, ...rest: string[]): [string, string[]] {
  const version = Math.max(...readdirSync('/usr/lib/postgresql').map(Number));
  return ['setpriv', [...isRoot ? ['--reuid=postgres', '--regid=postgres', '--clear-groups'] : [],
    '--pdeathsig=QUIT', `/usr/lib/postgresql/${version}/bin/${name}`, ...rest]];
}

async function startServer(dir: string, name: string, addresses: string, port: number) {
  const data = join(dir, name);
  const child = spawn(...command('postgres', '-D', data, '-k', data, '-h', addresses, '-p', String(port), '-F', '-l',
    `--ssl_cert_file=${dir}/cert.pem`, `--ssl_key_file=${dir}/key.pem`), { cwd: dir, stdio: 'ignore' });
  const ended = once(child, 'exit');
  const sql = async (text: string): Promise<any[]> => {
    const client = new Client({ host: data, port, user: 'postgres' });
    await client.connect();
    return (await client.query(text).finally(() => client.end())).rows;
  };
  await retryOnError(() => sql('SELECT 1'), { timeoutMs: 25_000 });
  const signal = (sent: NodeJS.Signals): void => {
    if (!child.kill(sent)) return;
    for (const pid of readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8').match(/\d+/g) ?? []) {
      try { process.kill(Number(pid), sent); } catch { /* It has ended. */ }
    }
  };
  return {
    sql,
    /** Its connections stay open and get no answer. */
    freeze: () => signal('SIGSTOP'),
    stop: async () => {
      signal('SIGCONT');
      child.kill('SIGQUIT');
      await ended;
    },
  };
}

export type Postgres = Awaited<ReturnType<typeof startPostgres>>;

/** The primary is at 127.0.0.1, and at 127.0.0.3, which its certificate does not name. */
export async function startPostgres() {
  const dir = mkdtempSync(join(tmpdir(), 'novacron-postgres-'));
  const [authority, addresses] = [{ dir: join(dir, 'ca'), nowMs: Date.now() }, ['127.0.0.1', '127.0.0.2']];
  mkdirSync(authority.dir);
  await createAuthority(authority);
  const tls = await issueCertificate({ ...authority, identity: { role: 'host', name: 'db' }, addresses });
  copyFileSync(tls.certPath, join(dir, 'cert.pem'));
  copyFileSync(tls.keyPath, join(dir, 'key.pem'));
  if (isRoot) await run('chown', ['-R', 'postgres', dir]);
  await run(...command('initdb', '-D', 'primary', '-U', 'postgres', '--auth-local=trust', '--auth-host=scram-sha-256', '--no-sync'), { cwd: dir });
  const port = await freePort();
  const primary = await startServer(dir, 'primary', '127.0.0.1,127.0.0.3', port);
  const servers = [primary];
  let count = 0;
  return {
    dir, primary,
    /** `more` are keys of its access file. */
    addUser: async (more: object = {}) => {
      const user = `user${count += 1}`;
      const databasePath = join(dir, `${user}.json`);
      await primary.sql(`CREATE USER ${user} PASSWORD 'sesame'; CREATE SCHEMA AUTHORIZATION ${user}`);
      writeFileSync(databasePath, JSON.stringify({ addresses: addresses.slice(0, servers.length), port,
        name: 'postgres', user, password: 'sesame', caPem: readFileSync(tls.caPath, 'utf8'), ...more }));
      const shutOut = async () => {
        await primary.sql(`ALTER USER ${user} NOLOGIN`);
        await primary.sql(`SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = '${user}'`);
      };
      return { user, databasePath, shutOut, letIn: () => primary.sql(`ALTER USER ${user} LOGIN`) };
    },
    /** With `*`, commits wait for a standby. */
    waitFor: async (standbys: '*' | '') => {
      await primary.sql(`ALTER SYSTEM SET synchronous_standby_names = '${standbys}'`);
      await primary.sql('SELECT pg_reload_conf(), pg_sleep(0.3)');
    },
    addStandby: async () => {
      await run(...command('pg_basebackup', '-D', 'standby', '-h', join(dir, 'primary'), '-p', String(port), '-U', 'postgres', '-R', '-N', '-c', 'fast'), { cwd: dir });
      rmSync(join(dir, 'standby', `.s.PGSQL.${port}.lock`));
      servers.push(await startServer(dir, 'standby', '127.0.0.2', port));
      return servers[1]!;
    },
    close: async () => {
      await Promise.all(servers.map((server) => server.stop()));
      rmSync(dir, { recursive: true });
    },
  };
}
