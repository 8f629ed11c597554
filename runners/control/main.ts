/**
 * The long-lived control worker: `node runners/control/main.ts --config FILE`. Logs "ready" once it
 * polls. SIGTERM drains and stops it; SIGUSR2 does so once no workflow needs this build.
 */
import type { Client } from '@temporalio/client';
import { Worker } from '@temporalio/worker';
import type { Logger } from 'pino';
import { checkTemporal, connectTemporal } from '../../client/temporal/connection.ts';
import { followRevocations } from '../../client/ledger/revocation-feed.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import { awaitAddressesAndMounts } from '../../lib/boot-wait.ts';
import { version as installed } from '../../lib/installation.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { chosenBuildId } from '../../lib/releases.ts';
import { registerCertificateMetrics } from '../certificate-metrics.ts';
import { configPathOf, controlConfig, loadServiceConfig } from '../config.ts';
import type { ControlConfig } from '../config.ts';
import {
  ledgerWithFaultPoints, controlLedgerSteps,
} from '../fault-injection/ledger-with-fault-points.ts';
import { FaultPoints } from '../fault-injection/fault-points.ts';
import { openFaultPoints } from '../fault-injection/fault-points-server.ts';
import { connectLedger } from '../../client/ledger/client.ts';
import { registerControlMetrics } from '../metrics/control-metrics.ts';
import { openTracing } from '../metrics/tracing.ts';
import { createLogger, createMetrics, serveTelemetry } from '../telemetry.ts';
import { installTemporalRuntime, pollCount } from '../temporal-runtime.ts';
import { WorkerConnection } from '../worker-connection.ts';
import { serveCodec } from './codec-server.ts';
import { controlDeployment, controlWorkerOptions, ownSiteOf } from './composition.ts';
import { makeCurrent } from '../../client/temporal/deployment.ts';
import { shareReports } from './drill-reports.ts';
import { failoverBy, watchForFailover } from './failover-watch.ts';
import { untilUnused } from './finish.ts';
import { limitHeapGrowth } from './heap-growth.ts';
import { watchForIncidents } from './incidents/incident-watch.ts';
import { runOtherReleases } from './other-releases.ts';
import { ScheduleKeeper } from './schedule-keeper.ts';
import { checkSearchAttributes } from './search-attribute-check.ts';
import { reportWorker } from './worker-reports.ts';

/** A workflow task takes milliseconds, a ledger step at most its ten seconds. */
const drainMs = 12_000;

function stopOnSignals(worker: Worker, others: AbortController, unused: () => Promise<void>): void {
  const stop = (): void => {
    logger.info('stopping');
    others.abort();
    if (worker.getState() === 'RUNNING') worker.shutdown();
  };
  process.once('SIGTERM', stop);
  process.once('SIGINT', stop);
  process.once('SIGUSR2', () => void unused().then(stop));
}

const watchCluster = (ledger: Ledger & LedgerKeeping, client: Client) => [
  watchForFailover({ ledger, failover: failoverBy(client), log: logger }),
  watchForIncidents({ cluster: { ...config, ledger }, client, log: logger }),
];

function requireRunning(worker: Worker): void {
  if (worker.getState() !== 'RUNNING') throw new Error(worker.getState());
}

async function run(config: ControlConfig, logger: Logger): Promise<void> {
  const stop = new AbortController();
  const sdkMetrics = await installTemporalRuntime(logger);
  const revoked = openRevocationList({ path: config.revokedPath, caPath: config.tls.caPath });
  const shared = shareReports(config, logger);
  const connection = await WorkerConnection.open(config.temporal, logger);
  const client = await connectTemporal(config.temporal, config.payloadKeysPath);
  const others = chosenId === null
    ? runOtherReleases({ client, configPath, log: logger, signal: stop.signal }) : undefined;
  const ledger = connectLedger({ ...config.ledger, tls: config.tls, revoked, logger });
  const site = ownSiteOf(config, revoked);
  const unfollow = followRevocations({ ledger, revoked, log: logger });
  const points = new FaultPoints();
  const searchAttributes = checkSearchAttributes(client, logger);
  const version = { deploymentName: controlDeployment, buildId };
  const registry = createMetrics({ process: 'control', name: buildId });
  const worker = await Worker.create({
    ...(await controlWorkerOptions({
      ledger: { ...ledger, ...ledgerWithFaultPoints(ledger, points, controlLedgerSteps) },
      payloadKeysPath: config.payloadKeysPath, dns: { ...config, ledger, log: logger },
      site, client, rollouts: { ...config, ledger }, pools: { ...config, ledger, log: logger },
      reports: { ...config, shared }, metrics: registerControlMetrics(registry, client),
    })),
    connection: connection.current, namespace: config.temporal.namespace,
    identity: `control@${buildId}`, shutdownGraceTime: drainMs,
    maxConcurrentWorkflowTaskPolls: pollCount, maxConcurrentActivityTaskPolls: pollCount,
    interceptors: (await openTracing('novacron-control'))?.worker ?? {},
    workerDeploymentOptions:
      { version, useWorkerVersioning: true, defaultVersioningBehavior: 'PINNED' },
  });
  connection.follow(worker);
  registerCertificateMetrics(registry, config.tls);
  const telemetry = config.metrics === null ? null : await serveTelemetry({
    ...config.metrics, registry, logger, extraMetrics: sdkMetrics,
    checks: {
      worker: () => requireRunning(worker),
      ledger: async () => { await ledger.listHosts(); },
      searchAttributes,
      temporal: async () => {
        await Promise.all([connection.current, client.connection]
          .map((one) => checkTemporal(one, config.temporal.namespace)));
      },
    },
  });
  const codec = config.codec && await serveCodec(
    { ...config.codec, tls: config.tls, revoked, logger, payloadKeysPath: config.payloadKeysPath });
  const watches = watchCluster(ledger, client);
  const faults = await openFaultPoints(config, { points, revoked, log: logger });
  stopOnSignals(worker, stop, () => untilUnused({ client, version, log: logger }));
  const polling = worker.run();
  void reportWorker({ ledger, worker, connection, config, buildId, log: logger });
  void new ScheduleKeeper({ client, ledger, log: logger }).run(polling);
  try {
    const takeOver = config.profile === 'lab' ? 'always' : 'first';
    const isCurrent = await Promise.race([
      makeCurrent(client, version, takeOver), polling.then(() => false),
    ]);
    logger.info({ ...version, isCurrent, temporal: config.temporal.address }, 'ready');
    await polling;
    await others;
  } finally {
    for (const watch of watches) watch.close();
    unfollow();
    site?.close();
    await Promise.all([codec, telemetry, faults, ledger, shared].map(async (one) => one?.close()));
    await connection.close();
    await client.connection.close();
  }
}

const config = loadServiceConfig(controlConfig);
const configPath = configPathOf({ argv: process.argv, environment: process.env });
const chosenId = chosenBuildId(configPath, config.buildId);
const buildId = chosenId ?? installed;
const logger = createLogger({ process: 'control', name: buildId, level: config.logLevel });
try {
  limitHeapGrowth();
  await awaitAddressesAndMounts(config, logger);
  await run(config, logger);
  logger.info('stopped');
} catch (error) {
  logger.fatal({ err: error }, 'control worker failed');
  // Open connections would keep the process alive.
  process.exit(1);
}
