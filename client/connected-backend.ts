/** The real backend: Temporal's client and a connection to the ledger, opened when first needed. */
import { connect } from 'node:net';
import type { Client, ClientInterceptors } from '@temporalio/client';
import { CodedError } from '../contracts/failures.ts';
import { evacuationId } from '../contracts/identity.ts';
import { throughColdStart } from './serverless/cold-start.ts';
import { commandEvacuation, startEvacuation, viewEvacuation,
} from './temporal/evacuation.ts';
import {
  failoverStatus, outcomeOfFailover, startFailover,
} from './temporal/host-failover.ts';
import { connectLedger, openLedger } from './ledger/client.ts';
import type { LedgerConnection } from './ledger/client.ts';
import { runLifecycle } from './temporal/lifecycle.ts';
import { commandMigration, migrationOutcome, startMigration, viewMigration,
} from './temporal/migration.ts';
import { planMigration } from './temporal/plan.ts';
import { runReprotection } from './temporal/reprotection.ts';
import { openRevocationList } from '../lib/pki/revocation.ts';
import { connectSite } from './site-client.ts';
import type { SiteClient } from './site-client.ts';
import { runFailback } from './temporal/site-failback.ts';
import { connectTemporal } from './temporal/connection.ts';
import { migrateVmType, migrationSearchAttributes } from '../contracts/migration.ts';
import type { Backend, MigrationRow, Workflows } from './backend.ts';
import { codedOf, isUnworked } from './failure-of-error.ts';
import { loadOperatorConfig } from './operator-config.ts';
import type { ConfigPlaces, OperatorConfig } from './operator-config.ts';
import { canonicalIdOf } from './temporal/runs.ts';
import { scheduleStoreOf } from './temporal/schedules.ts';
import { workflowUrl } from './temporal/workflow-url.ts';

/** Text of a search attribute: the first value of its list. */
const attribute = (attributes: Readonly<Record<string, unknown>>, name: string): string => {
  const value = attributes[name];
  const first: unknown = Array.isArray(value) ? value[0] : value;
  return typeof first === 'string' ? first : '';
};

/** Visibility query for migrations. Names are validated earlier and contain no quotes. */
export const migrationsQuery = (
  { vm, openOnly }: { readonly vm: string | null; readonly openOnly: boolean },
): string => [
  `WorkflowType = '${migrateVmType}'`,
  ...(vm === null ? [] : [`${migrationSearchAttributes.vm} = '${vm}'`]),
  // A migration that continued as new is listed once, by its last run.
  openOnly ? "ExecutionStatus = 'Running'" : "ExecutionStatus != 'ContinuedAsNew'",
].join(' AND ');

async function listMigrations(
  client: Client, { vm, openOnly, countMax }: Parameters<Workflows['listMigrations']>[0],
): Promise<readonly MigrationRow[]> {
  const rows: MigrationRow[] = [];
  const query = migrationsQuery({ vm, openOnly });
  for await (const one of client.workflow.list({ query, pageSize: Math.min(countMax, 200) })) {
    const of = (name: string): string => attribute(one.searchAttributes ?? {}, name);
    // A run that only relays to a migration, or whose input was invalid, names no VM.
    if (of(migrationSearchAttributes.vm) === '') continue;
    const running = one.status.name === 'RUNNING';
    rows.push({
      migration: one.workflowId, vm: of(migrationSearchAttributes.vm),
      source: of(migrationSearchAttributes.source), target: of(migrationSearchAttributes.target),
      phase: running ? of(migrationSearchAttributes.phase) : '',
      outcome: running ? 'running' : of(migrationSearchAttributes.outcome) === 'running'
        ? one.status.name.toLowerCase() : of(migrationSearchAttributes.outcome),
      startedAtMs: one.startTime.getTime(), closedAtMs: one.closeTime?.getTime() ?? null,
    });
    if (rows.length >= countMax) break;
  }
  return rows;
}

/** A control worker responds in milliseconds, or after replay if it was restarted. */
const answerTimeoutMs = 10_000;

/** Runs a call that a control worker must serve, and blames a timeout on the worker. */
async function ofWorker<T>(
  { client, migration, ask }: { client: Client; migration: string; ask: () => Promise<T> },
): Promise<T> {
  try {
    return await throughColdStart(
      client, () => client.withDeadline(Date.now() + answerTimeoutMs, ask), isUnworked);
  } catch (error) {
    if (!isUnworked(error)) throw error;
    throw new CodedError('control/unreachable', `no worker responded for ${migration} in `
      + `${answerTimeoutMs / 1_000} s`, error);
  }
}

function workflowsOf(client: Client, config: OperatorConfig): Workflows {
  const { uiUrl, namespace } = config.temporal;
  return {
    startMigration: async (input) => {
      const { handle, migration } = await startMigration(client, input);
      const { runId, searchAttributes } = await handle.describe();
      const target = attribute(searchAttributes ?? {}, migrationSearchAttributes.target);
      return { migration, runId, target: target === '' ? null : target };
    },
    planMove: (input) => planMigration(client, input),
    canonicalMigrationId: (workflowId) =>
      canonicalIdOf(client, { type: migrateVmType, workflowId }),
    viewMigration: (migration) => ofWorker({ client, migration,
      ask: () => viewMigration(client, migration) }),
    commandMigration: ({ migration, command }) => ofWorker({ client, migration,
      ask: () => commandMigration(client, migration, command) }),
    startEvacuation: async (input) => {
      const { handle, ...started } = await startEvacuation(client, input);
      return { runId: (await handle.describe()).runId, ...started };
    },
    viewEvacuation: (host) => ofWorker({ client, migration: evacuationId(host),
      ask: () => viewEvacuation(client, host) }),
    commandEvacuation: ({ host, command }) => ofWorker({ client, migration: evacuationId(host),
      ask: () => commandEvacuation(client, host, command) }),
    startFailover: (input) => startFailover(client, input),
    failoverStatus: (of) => failoverStatus(client, of),
    outcomeOfFailover: (of) => outcomeOfFailover(client, of),
    runFailback: (input) => runFailback(client, input),
    runReprotection: (input) => runReprotection(client, input),
    outcomeOf: (migration, signal) =>
      client.withAbortSignal(signal, () => migrationOutcome(client, migration)),
    listMigrations: (input) => listMigrations(client, input),
    runLifecycle: (request, onProgress) => runLifecycle(client, request, onProgress),
    workflowUrl: ({ workflowId, runId }) =>
      uiUrl === null ? null : workflowUrl({ uiUrl, namespace, workflowId, runId }),
  };
}

/** A running frontend accepts a connection at once, even across a WAN. */
const probeTimeoutMs = 3_000;

/** Checks that the address accepts connections, because gRPC retries for ten seconds first. */
async function probeTemporal(address: string): Promise<void> {
  const at = address.lastIndexOf(':');
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const socket = connect({ host: address.slice(0, at).replace(/^\[|\]$/g, ''),
    port: Number(address.slice(at + 1)), timeout: probeTimeoutMs });
  const refuse = (why: string): void => reject(new CodedError('temporal/unreachable',
    `${address}: ${why}`));
  socket.once('connect', () => resolve());
  socket.once('timeout', () => refuse(`no answer in ${probeTimeoutMs} ms`));
  socket.once('error', (error) => refuse((error as NodeJS.ErrnoException).code ?? error.message));
  try {
    await promise;
  } finally {
    socket.destroy();
  }
}

async function openClient(
  config: OperatorConfig, interceptors: ClientInterceptors,
): Promise<Client> {
  const { temporal: { uiUrl: _, ...target }, payloadKeysPath } = config;
  await probeTemporal(target.address);
  return connectTemporal(target, payloadKeysPath, interceptors);
}

/** Makes every method that rejects do so with a CodedError. */
const withCodedErrors = <T extends object>(methods: T): T => Object.fromEntries(
  Object.entries(methods).map(([name, method]) => [name, (...args: unknown[]) => {
    const result: unknown = (method as (...args: unknown[]) => unknown)(...args);
    return result instanceof Promise
      ? result.catch((error: unknown) => { throw codedOf(error); }) : result;
  }])) as T;

/** A connection that opens on first use, and again after it failed or `open` reported it lost. */
function onDemand<T>(open: (onLost: () => void) => Promise<T> | T, close: (opened: T) => unknown) {
  let opened: Promise<T> | null = null;
  let isClosed = false;
  const forget = (): void => { opened = null; };
  return {
    get: async (): Promise<T> => {
      if (isClosed) throw new CodedError('input/invalid', 'the client is closed');
      return opened ??= Promise.resolve(forget).then(open).catch((error: unknown) => {
        forget();
        throw codedOf(error);
      });
    },
    close: async (): Promise<void> => {
      isClosed = true;
      const last = opened;
      forget();
      await last?.then(close, () => undefined);
    },
  };
}

/** Connects lazily. A failure appears on first use and names the unreachable service. */
export function connectedBackend(
  places: ConfigPlaces, interceptors: ClientInterceptors = {},
): Backend {
  let config: OperatorConfig | null = null;
  const configuration = (): OperatorConfig => config ??= loadOperatorConfig(places);
  const credentials = (): Pick<LedgerConnection, 'tls' | 'revoked'> => {
    const { tls, revokedPath } = configuration();
    return { tls, revoked: openRevocationList({ path: revokedPath, caPath: tls.caPath }) };
  };
  const connection = (): LedgerConnection => ({ ...configuration().ledger, ...credentials() });
  const connectOwnSite = (): SiteClient => {
    const places = configuration().site?.voices;
    if (places !== undefined) return connectSite({ places, ...credentials() });
    throw new CodedError('input/invalid', 'the configuration lists no site replicas: '
      + 'write "site": { "voices": [{ "address": …, "port": 7500 }] }');
  };
  const temporal = onDemand(
    () => openClient(configuration(), interceptors), (one) => one.connection.close());
  const ledger = onDemand((onLost) => openLedger(connection(), onLost), (one) => one.close());
  const keeping = onDemand(() => connectLedger(connection()), (one) => one.close());
  const site = onDemand(connectOwnSite, (one) => one.close());
  return {
    config: async () => configuration(),
    workflows: async () => withCodedErrors(workflowsOf(await temporal.get(), configuration())),
    schedules: async () =>
      withCodedErrors(scheduleStoreOf(await temporal.get(), configuration().temporal.uiUrl)),
    temporal: temporal.get, ledger: ledger.get, keeping: keeping.get, site: site.get,
    close: async () => {
      await Promise.all([site, keeping, ledger, temporal].map((one) => one.close()));
    },
  };
}
