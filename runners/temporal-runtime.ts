/** Routes the logs and metrics of Temporal's runtime in our long-lived workers. */
import { get, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { Runtime } from '@temporalio/worker';
import type { Logger } from 'pino';
import { freePort } from './free-port.ts';

/** Open polls of a worker for each kind of task. The SDK's default changes between versions. */
export const pollCount = 10;

const metricsTimeoutMs = 30_000;

/**
 * Not `fetch`: its HTTP parser is WebAssembly, which V8 optimises after many scrapes. That takes
 * 23 MB, which glibc may then keep.
 */
async function readMetrics(port: number): Promise<string> {
  const reply = await new Promise<IncomingMessage>((resolve, reject) => {
    const options = { agent: false, signal: AbortSignal.timeout(metricsTimeoutMs) };
    get(`http://127.0.0.1:${port}/metrics`, options, resolve).on('error', reject);
  });
  const body = await text(reply);
  return reply.statusCode === 200 ? body : '';
}

/**
 * Installs Temporal's runtime, once per process: it logs to `logger` and handles no signals.
 * Returns a reader for the SDK's metrics, which its core serves on a loopback port.
 */
export async function installTemporalRuntime(
  logger: Logger, { sendsWorkerHeartbeats = true } = {},
): Promise<() => Promise<string>> {
  const port = await freePort();
  Runtime.install({
    shutdownSignals: [],
    ...(sendsWorkerHeartbeats ? {} : { workerHeartbeatInterval: 0 }),
    logger: {
      log: (level, message, meta) => {
        const line = level === 'ERROR' ? 'error' : level === 'WARN' ? 'warn' : 'debug';
        logger[line]({ ...meta }, message);
      },
      trace: (message, meta) => logger.trace({ ...meta }, message),
      debug: (message, meta) => logger.debug({ ...meta }, message),
      info: (message, meta) => logger.debug({ ...meta }, message),
      warn: (message, meta) => logger.warn({ ...meta }, message),
      error: (message, meta) => logger.error({ ...meta }, message),
    },
    telemetryOptions: { metrics: { prometheus: { bindAddress: `127.0.0.1:${port}` } } },
  });
  return () => readMetrics(port).catch(() => '');
}
