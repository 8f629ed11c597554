/**
 * Embedded Temporal: `node infra/temporal/dev-server.ts --config FILE`. Starts Temporal's server
 * and UI on loopback, with PostgreSQL or a SQLite file, prepares the namespace, and serves a mutual
 * TLS front for other machines. Logs a line with msg "ready"; SIGTERM stops all of it. Installed
 * units name this file.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { pino, stdTimeFunctions } from 'pino';
import type { Logger } from 'pino';
import { awaitAddressesAndMounts } from '../../lib/boot-wait.ts';
import { runBesidePrimary } from './beside-primary.ts';
import { readConfig } from './config-file.ts';
import { embeddedConfig } from './embedded-config.ts';
import type { EmbeddedConfig } from './embedded-config.ts';
import { runServer, stopMsMax } from './local-server.ts';
import { runUi } from './server-processes.ts';

async function run(config: EmbeddedConfig, logger: Logger): Promise<void> {
  const stopping = new AbortController();
  for (const name of ['SIGTERM', 'SIGINT'] as const) process.once(name, () => stopping.abort());
  const embedded = { config, logger, signal: stopping.signal };
  const ui = runUi(config, stopping.signal, logger)
    .catch((error: unknown) => logger.error({ err: error }, "Temporal's UI can't be started"));
  try {
    if (config.postgresql === undefined) await runServer(embedded);
    else await runBesidePrimary(embedded, config.postgresql);
  } finally {
    stopping.abort();
    await Promise.race([ui, sleep(stopMsMax, undefined, { ref: false })]);
  }
}

const config = readConfig(embeddedConfig);
const logger = pino({
  level: config.logLevel, base: { process: 'temporal-dev-server' },
  timestamp: stdTimeFunctions.isoTime, formatters: { level: (label) => ({ level: label }) },
});
try {
  await awaitAddressesAndMounts(config, logger);
  await run(config, logger);
  logger.info('stopped');
  process.exit(0);
} catch (error) {
  logger.fatal({ err: error }, 'the embedded Temporal failed');
  process.exit(1);
}
