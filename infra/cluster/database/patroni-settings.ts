/** Patroni's configuration for one member. It is pure. */
import { isIPv6 } from 'node:net';
import { join } from 'node:path';
import { databaseRunDir } from '../../../contracts/status/database-health.ts';
import { temporalRole } from '../../temporal/server-config.ts';
import { addressText, ports } from '../machine.ts';
import {
  credentialFiles, databaseClients, databaseUser, dataDir, patroniScope, recordsDatabase, roleOf,
} from './config.ts';
import type { DatabaseConfig, Member } from './config.ts';

/** Settings that Patroni keeps in etcd for all members. */
const sharedSettings = {
  // The least ttl that Patroni takes. It must cover loop_wait and twice retry_timeout.
  ttl: 20, loop_wait: 2, retry_timeout: 9,
  // Otherwise a failover could forget an activity that has already acted.
  synchronous_mode: true,
  // The primary goes on without etcd while every other member answers it.
  failsafe_mode: true,
  // Patroni would give a crashed primary five minutes to come back.
  primary_start_timeout: 20,
  postgresql: {
    use_pg_rewind: true,
    // A machine that stays off must not fill the others' disks; it gets a new copy instead.
    parameters: { max_connections: 200, wal_keep_size: '512MB', max_slot_wal_keep_size: '2GB' },
  },
};

const localParameters = {
  unix_socket_directories: databaseRunDir, ssl: 'on', ssl_min_protocol_version: 'TLSv1.3',
  // Keeps out a guest that has broken into its QEMU. Temporal's unit has the group.
  unix_socket_permissions: '0770',
  // Guests may fill /dev/shm.
  dynamic_shared_memory_type: 'sysv',
  // A machine that loses power closes no connection, and its sessions may hold locks.
  wal_sender_timeout: '10s', wal_receiver_timeout: '10s', tcp_user_timeout: 15_000,
  tcp_keepalives_idle: 5, tcp_keepalives_interval: 2, tcp_keepalives_count: 5,
  // A statement may hold a password.
  log_min_error_statement: 'panic', log_error_verbosity: 'terse', log_checkpoints: 'off',
  lc_messages: 'C',
};

/** A machine that was removed still has its certificate, so the rules name addresses. */
const accessRules = (members: readonly Member[]): string[] => [
  'local all,replication all peer map=own',
  ...members.map(({ address }) => `${address}/${isIPv6(address) ? 128 : 32}`).flatMap((from) => [
    `hostssl ${recordsDatabase} ${databaseClients.map(roleOf).join()} ${from} scram-sha-256`,
    `hostssl all,replication postgres,replicator ${from} cert map=own`,
  ]),
];

function postgresqlSettings(config: DatabaseConfig, members: readonly Member[]): object {
  const { ca, cert, key } = credentialFiles(config.credentialsDir);
  const listen = addressText({ ...config.listen, port: ports.postgresql });
  const tls = { sslmode: 'verify-ca', sslrootcert: ca, sslcert: cert, sslkey: key };
  return {
    listen, connect_address: listen, use_unix_socket: true, use_unix_socket_repl: true,
    data_dir: dataDir(config), bin_dir: config.programDir,
    pgpass: join(databaseRunDir, 'pgpass'),
    authentication: {
      superuser: { username: 'postgres', ...tls }, replication: { username: 'replicator', ...tls },
    },
    parameters: {
      ...localParameters, ssl_ca_file: ca, ssl_cert_file: cert, ssl_key_file: key,
      ...config.parameters,
    },
    pg_hba: accessRules(members),
    pg_ident: [`own ${databaseUser} postgres`, `own ${databaseUser} replicator`,
      'own root postgres', `own novacron-temporal ${temporalRole}`],
    basebackup: { checkpoint: 'fast' },
    // Patroni does this only while another member is the primary, which has every commit.
    remove_data_directory_on_rewind_failure: true,
  };
}

/** A member without a vote is only a copy, so that its loss stops nothing. */
export function patroniSettings(
  config: DatabaseConfig, members: readonly Member[], { hasVote }: { readonly hasVote: boolean },
): object {
  const { ca, cert, key } = credentialFiles(config.credentialsDir);
  const listen = addressText({ ...config.listen, port: ports.patroni });
  const isAlone = members.length === 1;
  const isSpare = !hasVote && !isAlone;
  return {
    scope: patroniScope, name: config.name, log: { level: 'WARNING', traceback_level: 'DEBUG' },
    restapi: {
      listen, connect_address: listen, cafile: ca, certfile: cert, keyfile: key,
      verify_client: 'required',
    },
    ctl: { cacert: ca, certfile: cert, keyfile: key },
    etcd3: {
      // Patroni reads these only at its start, and discovers later members itself.
      hosts: members.map(({ address }) => addressText({ address, port: ports.etcd })),
      protocol: 'https', cacert: ca, cert, key,
    },
    // A member of several must never begin an empty database. No libc changes the order of C.
    ...isAlone && { bootstrap: {
      dcs: sharedSettings, initdb: [{ encoding: 'UTF8' }, { locale: 'C' }, 'data-checksums'] } },
    postgresql: postgresqlSettings(config, members),
    // It would reset the machine, with its guests.
    watchdog: { mode: 'off' },
    tags: { nofailover: isSpare, nosync: isSpare },
  };
}
