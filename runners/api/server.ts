/** The HTTP server around the routes. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createTlsServer, Server as TlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { getRequestListener } from '@hono/node-server';
import { watchCertificate } from '../../lib/pki/tls.ts';
import { createApp } from './app.ts';
import { trailsOf } from './audit/request-trail.ts';
import { startBackground } from './background.ts';
import { isConsoleRequest } from './console.ts';
import { operations } from './operations/index.ts';
import { openServices } from './services.ts';
import type { ServiceParts, Services } from './services.ts';

const connectionCountMax = 2_048;
const httpOptions =
  { headersTimeout: 10_000, requestTimeout: 60_000, shouldUpgradeCallback: isConsoleRequest };

export interface ApiServer {
  readonly port: number;
  readonly services: Services;
  close(): Promise<void>;
}

export async function serveApi(parts: ServiceParts): Promise<ApiServer> {
  const { listen, https } = parts.config;
  const services = await openServices(parts, operations);
  const listener = getRequestListener(createApp(services, operations).fetch,
    { overrideGlobalObjects: false });
  const server = https === null ? createServer(httpOptions, listener) : createTlsServer({
    ...httpOptions, cert: readFileSync(https.certPath), key: readFileSync(https.keyPath),
  }, listener);
  const unwatch = https && watchCertificate({ ...https, onChange: (pair) => {
    if (server instanceof TlsServer) server.setSecureContext(pair);
  } });
  const stopBackground = await startBackground(services);
  const trailOf = trailsOf(services);
  server.on('upgrade', (request, link, head) => {
    const address = request.socket.remoteAddress ?? '';
    const refusal = services.consoles.upgrade(request, link, head, parts.config.publicUrl);
    if (refusal === null) return;
    const trail = trailOf(operations.find(({ id }) => id === 'openConsole')!, {});
    trail.note({ actor: 'anonymous', address });
    void trail.fail(refusal);
  });
  server.maxConnections = connectionCountMax;
  await once(server.listen(listen.port, listen.address), 'listening');
  return {
    port: (server.address() as AddressInfo).port, services,
    close: async () => {
      stopBackground();
      unwatch?.();
      services.consoles.close();
      server.close().closeAllConnections();
      await once(server, 'close');
      await services.audit.close();
    },
  };
}
