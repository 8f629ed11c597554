/**
 * Embedded Temporal: `node infra/temporal/dev-server.ts --config FILE`. Starts Temporal's
 * development server on loopback with a SQLite file, prepares the namespace, and serves a mutual
 * TLS front for other machines. Logs a line with msg "ready"; SIGTERM stops all of it.
 */
import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { mkdir } from 'node:fs/promises';
import { connect } from 'node:net';
import { dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import { pino, stdTimeFunctions } from 'pino';
import type { Logger } from 'pino';
import { z } from 'zod';
import { CodedError } from '../../contracts/failures.ts';
import { migrationSearchAttributes } from '../../contracts/migration.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { connectTemporal } from '../../client/temporal/connection.ts';
import { retryOnError } from '../../lib/poll.ts';
import { readConfig } from './config-file.ts';
import { prepareNamespace } from './namespace.ts';
import { serveTlsFront } from './tls-front.ts';

const loopback = '127.0.0.1';
/** A cold start with a new file takes 3.5 s on a busy machine, and minutes on an emulated one. */
const startMsMax = 300_000;
const retryEveryMs = 200;
/** SQLite closes its file in this time; a kill is safe too, it has a journal. */
const stopMsMax = 8_000;

const port = z.int().min(1).max(65_535);
const devServerConfig = z.strictObject({
  version: z.literal(1),
  /** Program of Temporal's CLI. */
  temporalPath: z.string(),
  databasePath: z.string(),
  namespace: z.string(),
  /** Frontend and UI, on loopback. */
  port,
  uiPort: port,
  /** Base URL of the codec endpoint that the UI asks, null for none. */
  codecEndpoint: z.url().nullable(),
  logLevel: z.enum(['debug', 'info', 'warn', 'error']).default('info'),
  /** Mutual TLS front; null where only processes of this machine's loopback connect. */
  front: z.strictObject({
    listen: z.strictObject({ address: z.string(), port }),
    tls: z.strictObject({ certPath: z.string(), keyPath: z.string(), caPath: z.string() }),
    revokedPath: z.string(),
  }).nullable(),
});
type DevServerConfig = z.infer<typeof devServerConfig>;

function startServer(config: DevServerConfig): ChildProcess {
  return spawn(config.temporalPath, [
    'server', 'start-dev',
    '--ip', loopback, '--ui-ip', loopback,
    '--port', String(config.port), '--ui-port', String(config.uiPort),
    '--db-filename', config.databasePath,
    // As durable as the default rollback journal, with one sync for each commit instead of three.
    '--sqlite-pragma', 'journal_mode=WAL', '--sqlite-pragma', 'synchronous=FULL',
    '--namespace', config.namespace,
    '--log-level', 'error', '--log-format', 'json',
    ...(config.codecEndpoint === null ? [] : ['--ui-codec-endpoint', config.codecEndpoint]),
    ...Object.values(migrationSearchAttributes).flatMap(
      (name) => ['--search-attribute', `${name}=Keyword`],
    ),
  ], {
    stdio: ['ignore', 'inherit', 'inherit'],
    // Otherwise the server reports its version and usage to Temporal's makers.
    env: { ...process.env, TEMPORAL_VERSION_CHECK_DISABLED: '1' },
  });
}

/** Connects as soon as the server responds; throws if the server exits first. */
async function connected(config: DevServerConfig, server: ChildProcess): Promise<Client> {
  const { namespace } = config;
  const isRunning = (): boolean => server.exitCode === null;
  return await retryOnError(async () => {
    const client = await connectTemporal(
      { address: `${loopback}:${config.port}`, namespace, tls: null }, null);
    await client.workflowService.describeNamespace({ namespace });
    return client;
  }, { timeoutMs: startMsMax, intervalMs: retryEveryMs, isTransient: isRunning },
  ).catch((error: unknown) => {
    if (isRunning()) throw error;
    throw new CodedError('internal', `${config.temporalPath} ended with ${server.exitCode}`);
  });
}

async function run(config: DevServerConfig, logger: Logger): Promise<void> {
  await mkdir(dirname(config.databasePath), { recursive: true });
  const server = startServer(config);
  const ended = new Promise<void>((resolve) => server.once('exit', () => resolve()));
  const stop = (): void => { server.kill('SIGTERM'); };
  process.once('SIGTERM', stop);
  process.once('SIGINT', stop);
  try {
    const client = await connected(config, server);
    await prepareNamespace(client);
    await client.connection.close();
    const { front } = config;
    const served = front === null ? null : await serveTlsFront({
      listen: front.listen,
      behind: async () => connect({ host: loopback, port: config.port }),
      tls: front.tls,
      revoked: openRevocationList({ path: front.revokedPath, caPath: front.tls.caPath }),
      logger,
    });
    logger.info({
      port: config.port, uiPort: config.uiPort, frontPort: served?.port ?? null,
      serverPid: server.pid,
    }, 'ready');
    await ended;
    await served?.close();
  } finally {
    stop();
    await Promise.race([ended, sleep(stopMsMax, undefined, { ref: false })]);
    if (server.exitCode === null && server.signalCode === null) server.kill('SIGKILL');
  }
}

const config = readConfig(devServerConfig);
const logger = pino({
  level: config.logLevel, base: { process: 'temporal-dev-server' },
  timestamp: stdTimeFunctions.isoTime, formatters: { level: (label) => ({ level: label }) },
});
try {
  await run(config, logger);
  logger.info('stopped');
  process.exit(0);
} catch (error) {
  logger.fatal({ err: error }, 'development server failed');
  process.exit(1);
}
