/** The API server: `node runners/api/main.ts --config FILE`. Logs "ready" once it listens. */
import { once } from 'node:events';
import { connectedBackend } from '../../client/connected-backend.ts';
import { awaitAddressesAndMounts } from '../../lib/boot-wait.ts';
import { loadServiceConfig } from '../config.ts';
import { openTracing } from '../metrics/tracing.ts';
import { createLogger } from '../telemetry.ts';
import { apiConfig } from './config.ts';
import { serveApi } from './server.ts';

const config = loadServiceConfig(apiConfig);
const log = createLogger({ process: 'api', name: 'api', level: config.logLevel });
try {
  await awaitAddressesAndMounts(config, log);
  const tracing = await openTracing('novacron-api');
  const backend = connectedBackend(
    { flag: config.operatorConfigPath, environment: {}, workingDirectory: '/' },
    { workflow: tracing ? [tracing.client] : [] });
  const server = await serveApi({ config, backend, log, now: Date.now, tracing });
  log.info({ ...config.listen, port: server.port, webUrl: config.web?.url }, 'ready');
  await Promise.race([once(process, 'SIGTERM'), once(process, 'SIGINT')]);
  await server.close();
  log.info('stopped');
  // Open calls to Temporal would keep the process alive.
  process.exit(0);
} catch (error) {
  log.fatal({ err: error }, 'API server failed');
  process.exit(1);
}
