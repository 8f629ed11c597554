/** One run of Temporal's server on this machine, and the TLS front for other machines. */
import type { ChildProcess } from 'node:child_process';
import { addAbortListener, once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import type { Logger } from 'pino';
import { connectTemporal } from '../../client/temporal/connection.ts';
import { requireSearchAttributes } from '../../client/temporal/search-attributes.ts';
import { CodedError } from '../../contracts/failures.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { retryOnError } from '../../lib/poll.ts';
import type { EmbeddedConfig } from './embedded-config.ts';
import { prepareEmbeddedNamespace } from './namespace.ts';
import { loopback } from './server-config.ts';
import { startServer } from './server-processes.ts';
import { serveTlsFront } from './tls-front.ts';
import type { TlsFront } from './tls-front.ts';

/** A cold start with a new file takes 3.5 s on a busy machine, and minutes on an emulated one. */
const startMsMax = 300_000;
const retryEveryMs = 200;
/** SQLite closes its file in this time; a kill is safe too, it has a journal. */
export const stopMsMax = 8_000;

export interface Embedded {
  readonly config: EmbeddedConfig;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

const isRunning = (server: ChildProcess): boolean =>
  server.exitCode === null && server.signalCode === null;

/** Prepares the namespace as soon as the server responds. Returns early if the server exits. */
async function prepare({ port, namespace }: EmbeddedConfig, server: ChildProcess): Promise<void> {
  const deadline = performance.now() + startMsMax;
  const retry = (step: (client: Client) => Promise<void>) => retryOnError(async () => {
    const client =
      await connectTemporal({ address: `${loopback}:${port}`, namespace, tls: null }, null);
    await step(client).finally(() => client.connection.close());
  }, {
    timeoutMs: deadline - performance.now(), intervalMs: retryEveryMs,
    isTransient: () => isRunning(server),
  });
  try {
    await retry(prepareEmbeddedNamespace);
    // Temporal refuses new attributes until it has refreshed its cache.
    await retry(requireSearchAttributes);
  } catch (error) {
    if (isRunning(server)) throw error;
  }
}

export const openFront = async (
  { config: { front, port }, logger }: Embedded,
): Promise<TlsFront | null> => front && serveTlsFront({
  listen: front.listen, behind: async () => connect({ host: loopback, port }), tls: front.tls,
  revoked: openRevocationList({ path: front.revokedPath, caPath: front.tls.caPath }), logger,
});

/** Runs until the signal aborts, and throws if the server ends before. */
export async function runServer(embedded: Embedded, onReady?: () => Promise<void>): Promise<void> {
  const { config, config: { port, uiPort }, logger, signal } = embedded;
  const server = await startServer(config);
  const ended = once(server, 'close');
  const stop = (): void => {
    // With PostgreSQL there is no file to close, and an orderly stop would only delay a failover.
    server.kill(config.postgresql === undefined ? 'SIGTERM' : 'SIGKILL');
    setTimeout(() => server.kill('SIGKILL'), stopMsMax).unref();
  };
  addAbortListener(signal, () => {
    // As they stop, the server's services log dozens of errors about losing each other.
    server.stdout?.unpipe().resume();
    stop();
  });
  try {
    await Promise.race([prepare(config, server), ended]);
    if (isRunning(server)) {
      const front = await openFront(embedded);
      await onReady?.();
      logger.info({ port, uiPort, frontPort: front?.port ?? null, serverPid: server.pid }, 'ready');
      if (isRunning(server)) await once(server, 'exit');
      await front?.close();
    }
    if (signal.aborted) return;
    throw new CodedError('internal',
      `${server.spawnfile} ended with ${server.exitCode ?? server.signalCode}`);
  } finally {
    stop();
    await Promise.race([ended, sleep(2 * stopMsMax, undefined, { ref: false })]);
  }
}
