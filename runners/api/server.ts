/** The HTTP listeners around the routes. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { IncomingMessage, Server } from 'node:http';
import { createServer as createTlsServer, Server as TlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { getRequestListener } from '@hono/node-server';
import type { Hono } from 'hono';
import { watchCertificate } from '../../lib/pki/tls.ts';
import { createMetrics, serveTelemetry } from '../telemetry.ts';
import { createApp } from './app.ts';
import { registerDriftMetrics } from './apply/drift-metrics.ts';
import { proposeAction } from './assistants/propose.ts';
import { trailsOf } from './audit/request-trail.ts';
import { startBackground } from './background.ts';
import { registerCostMetrics } from './chargeback/cost-metrics.ts';
import { hasUnknownProxy } from './config.ts';
import type { ApiConfig } from './config.ts';
import { isConsoleRequest } from './console.ts';
import { warningsOf } from './identity/claims.ts';
import { operations } from './operations/index.ts';
import { registerRequestMetrics } from './request-metrics.ts';
import { openServices } from './services.ts';
import type { ServiceParts, Services } from './services.ts';
import { createTemporalUiApp, temporalUiActions } from './temporal-ui.ts';

const connectionCountMax = 2_048;
const httpOptions =
  { headersTimeout: 10_000, requestTimeout: 60_000, shouldUpgradeCallback: isConsoleRequest };

export interface ApiServer {
  readonly port: number;
  /** Of the listeners `web` and `temporalUi`, where they are configured. */
  readonly webPort: number | undefined;
  readonly temporalUiPort: number | undefined;
  readonly services: Services;
  close(): Promise<void>;
}

async function serve(
  { limits }: Services, app: Hono, { listen, https }: Pick<ApiConfig, 'listen' | 'https'>,
  upgrade?: ReturnType<typeof consoleUpgrades>,
) {
  const listener = getRequestListener(app.fetch, { overrideGlobalObjects: false });
  const server: Server = https === null ? createServer(httpOptions, listener) : createTlsServer({
    ...httpOptions, cert: readFileSync(https.certPath), key: readFileSync(https.keyPath),
  }, listener);
  const unwatch = https && watchCertificate({ ...https, onChange: (pair) => {
    if (server instanceof TlsServer) server.setSecureContext(pair);
  } });
  if (upgrade !== undefined) server.on('upgrade', upgrade);
  server.maxConnections = connectionCountMax;
  server.on('connection', (socket) => limits.admitConnection(socket));
  await once(server.listen(listen.port, listen.address), 'listening');
  return {
    port: (server.address() as AddressInfo).port,
    close: async (): Promise<void> => {
      unwatch?.();
      server.close().closeAllConnections();
      await once(server, 'close');
    },
  };
}

function consoleUpgrades(services: Services) {
  const trailOf = trailsOf(services);
  return (request: IncomingMessage, link: Duplex, head: Buffer): void => {
    const address = services.limits.proxies.addressOf(request);
    const refusal = services.consoles.upgrade(request, link, head, services.config.publicUrl);
    if (refusal === null) return;
    const trail = trailOf(operations.find(({ id }) => id === 'openConsole')!, {});
    trail.note({ actor: 'anonymous', address });
    void trail.fail(refusal);
  };
}

export async function serveApi(parts: ServiceParts): Promise<ApiServer> {
  const { config } = parts;
  const services = await openServices(parts, [...operations, ...temporalUiActions, proposeAction]);
  for (const warning of config.oidc ? warningsOf(config.oidc) : []) parts.log.warn(warning);
  if (hasUnknownProxy(config)) {
    parts.log.warn('callers behind the proxy share its address in the audit log and in limits: '
      + 'add that address to trustedProxies');
  }
  const registry = config.metrics && createMetrics({ process: 'api', name: 'api' });
  if (registry) registerCostMetrics(registry, services);
  if (registry) registerDriftMetrics(registry, services);
  const app = createApp(services, operations, registry && registerRequestMetrics(registry));
  const metrics = config.metrics && registry
    && await serveTelemetry({ ...config.metrics, registry, checks: {}, logger: parts.log });
  const stopBackground = await startBackground(services);
  const upgrade = consoleUpgrades(services);
  const web = config.web && await serve(services, app, config.web, upgrade);
  let pagePort = web?.port ?? config.listen.port;
  const ui = config.temporalUi && await serve(services,
    await createTemporalUiApp({ ...config.temporalUi, services, pagePort: () => pagePort }),
    { listen: config.temporalUi.listen, https: (config.web ?? config).https });
  // Last, because `init` takes its health for that of all three.
  const main = await serve(services, app, config, upgrade);
  pagePort = (web ?? main).port;
  return {
    port: main.port, webPort: web?.port, temporalUiPort: ui?.port, services,
    close: async () => {
      stopBackground();
      services.consoles.close();
      services.imageDownloads.close();
      await services.openPoints.close();
      await Promise.all([main, web, ui, metrics].map(async (one) => one?.close()));
      await Promise.all([services.state.close(), services.audit.close(), services.usage.close()]);
    },
  };
}
