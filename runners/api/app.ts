/**
 * The routes. Each request passes identity, rate limit, policy and validation, in that order.
 * A body can take a minute to arrive, so identity and policy are checked again after it.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { serveStatic } from '@hono/node-server/serve-static';
import { Hono, type Context } from 'hono';
import { secureHeaders } from 'hono/secure-headers';
import { failureOfError } from '../../client/failure-of-error.ts';
import { publishedSchema, schemaNames } from '../../client/schemas/published.ts';
import type { Principal } from '../../contracts/api/access.ts';
import { isOwned } from '../../contracts/api/operation.ts';
import { idempotencyKey } from '../../contracts/api/requests.ts';
import type { OperationView } from '../../contracts/api/resources.ts';
import { failureReport } from '../../contracts/failures.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { installationRoot } from '../../lib/installation.ts';
import { serveMcp } from './assistants/endpoint.ts';
import { trailsOf } from './audit/request-trail.ts';
import { authorise } from './authorise.ts';
import { refuseCrossSite } from './identity/browser-origin.ts';
import { openApiDocument } from './openapi.ts';
import type { Operation } from './operation.ts';
import { catalogOf } from './operations/catalog.ts';
import { contextOf, decide, perform, recordFailure, type Attempt } from './perform.ts';
import { problemResponse } from './problem.ts';
import { rawInput } from './request-input.ts';
import type { NoteRequest } from './request-metrics.ts';
import { subjectOfRun, type Fields } from './resource.ts';
import type { Services } from './services.ts';
import { findRun, viewOfRun } from './workflow-runs.ts';

const webRoot = join(installationRoot, 'build/web');
const anonymous: Principal = { name: 'anonymous', grants: [] };

async function answer(attempt: Attempt): Promise<Response> {
  const { services, http, principal, row } = attempt;
  const path = checkInput(
    { schema: row.parameters, value: http.req.param(), source: 'the path' }) as Fields;
  let reading: Promise<unknown> | undefined;
  const raw = (): Promise<unknown> => reading ??= rawInput(http, row).then(async (value) => {
    if (row.hasBody && row.access !== 'public') await services.identities.ofRequest(http);
    return value;
  });
  const key = row.isLong && checkInput({ schema: idempotencyKey.optional(),
    value: http.req.header('idempotency-key'), source: 'Idempotency-Key' });
  const source = row.hasBody ? 'the body' : 'the query';
  const run = (): Promise<unknown> => perform(attempt, { path, raw, source, request: key });
  const once = async (given: string): Promise<OperationView> => {
    const id = await services.idempotencyKeys.once(
      { actor: principal.name, key: given, request: { id: row.id, path, raw: await raw() } },
      { check: () => decide(attempt, path), start: async () => (await run() as OperationView).id });
    const started = await findRun(services.backend, id);
    // A repeat runs no check of its own, and a token's name can be given to another project.
    const subject = await subjectOfRun(services.backend, started);
    authorise(services, principal, row, path, isOwned(row.resource) ? subject : {});
    return viewOfRun(contextOf(services, principal), started, { withProgress: false });
  };
  const result = await (key === undefined ? run() : once(key));
  if (typeof row.output === 'string') return result as Response;
  if (row.isLong) http.header('location', `/v1/operations/${(result as OperationView).id}`);
  return http.json(row.output.parse(result) as object, row.isLong ? 202 : 200);
}

function handlerOf(services: Services): (http: Context, row: Operation) => Promise<Response> {
  const { config, identities, limits } = services;
  const trailOf = trailsOf(services);
  return async (http, row) => {
    const address = limits.proxies.addressOf(http);
    const trail = trailOf(row, http.req.param());
    let principal = anonymous;
    try {
      try {
        // An OIDC provider sends the browser back from its own site.
        const isPublicRead = row.access === 'public' && row.method === 'GET';
        if (!isPublicRead) refuseCrossSite(http, config.publicUrl);
        if (row.access !== 'public') principal = await identities.ofRequest(http);
      } finally {
        trail.note({ actor: principal.name, address });
        limits.admit(http, { actor: principal.name, address });
      }
      return await answer({ services, http, row, principal, trail });
    } catch (error) {
      return problemResponse(await recordFailure({ services, http, row, principal, trail }, error));
    }
  };
}

export function createApp(
  services: Services, table: readonly Operation[], noteRequest?: NoteRequest,
): Hono {
  const app = new Hono();
  const handle = handlerOf(services);
  const self = ["'self'"];
  app.use(secureHeaders({ strictTransportSecurity: false, contentSecurityPolicy: {
    defaultSrc: self, styleSrc: [...self, "'unsafe-inline'"], imgSrc: [...self, 'data:'],
    frameAncestors: ["'none'"], baseUri: ["'none'"], formAction: self,
  } }));
  app.use(async (http, next) => {
    await next();
    // After an upgrade, a cached page would ask for scripts that are gone.
    http.header('cache-control', /^\/(v1\/|mcp$)/.test(http.req.path) ? 'no-store' : 'no-cache');
  });
  if (services.tracing) app.use('/v1/*', services.tracing.requests);
  for (const row of table) {
    app.on(row.method, row.path.replace(/{(\w+)}/g, ':$1'), async (http) => {
      const beganAtMs = performance.now();
      const response = await handle(http, row);
      noteRequest?.(row.id, response.status, performance.now() - beganAtMs);
      return response;
    });
  }
  serveMcp(app, services, table, noteRequest);
  // Only requests that no operation has answered get here.
  app.use((http, next) => {
    const address = services.limits.proxies.addressOf(http);
    services.limits.admit(http, { actor: anonymous.name, address });
    return next();
  });
  let document: object | undefined;
  app.get('/openapi.json', (http) => http.json(document ??= openApiDocument(table)));
  let catalog: object | undefined;
  app.get('/catalog.json', (http) => http.json(catalog ??= catalogOf(table)));
  for (const name of schemaNames) {
    let schema: object | undefined;
    app.get(`/schemas/${name}.json`, (http) => http.json(schema ??= publishedSchema(name)));
  }
  if (existsSync(webRoot)) app.get('*', serveStatic({ root: webRoot }));
  app.notFound(({ req }) => problemResponse(failureReport(
    'api/unknown', `no route ${req.method} ${req.path.slice(0, 200)}; see /openapi.json`)));
  app.onError((error) => problemResponse(failureOfError(error)));
  return app;
}
