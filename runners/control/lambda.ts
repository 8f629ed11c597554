/**
 * The control worker as a serverless function. Temporal invokes it when tasks arrive; it polls
 * until shortly before the invocation's deadline, then drains and returns. It has the parts and the
 * configuration (NOVACRON_CONFIG) of main.ts.
 *
 * Nothing runs between invocations, so only an invocation can notice a failed host. The timer of
 * the sweep (workflows/migration/sweep-migrations.ts) causes one at least every minute.
 */
import { runWorker } from '@temporalio/lambda-worker';
import { PromiseCompletionTimeoutError, type WorkerPlugin } from '@temporalio/worker';
import { connectTemporal } from '../../client/temporal/connection.ts';
import { describeDeployment, makeCurrent } from '../../client/temporal/deployment.ts';
import { standbyInvocationMs } from '../../client/serverless/layout.ts';
import { followRevocations } from '../../client/ledger/revocation-feed.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { version as installed } from '../../lib/installation.ts';
import { configPathOf, controlConfig, loadConfig } from '../config.ts';
import { connectLedger } from '../../client/ledger/client.ts';
import { createLogger } from '../telemetry.ts';
import { routeTo } from '../worker-connection.ts';
import { controlDeployment, controlWorkerOptions, ownSiteOf } from './composition.ts';
import { failoverBy, watchForFailover } from './failover-watch.ts';
import { checkSearchAttributes } from './search-attribute-check.ts';

/**
 * Shutdown begins so long before the invocation's deadline: the grace for ledger steps, and a
 * second to close connections.
 */
const graceMs = 2_000;
const shutdownBufferMs = 3_000;
/** Activities only wait for the ledger. The default of 2 would queue all migrations behind them. */
const activitySlots = 50;

const config = loadConfig({
  path: configPathOf({ argv: [], environment: process.env }), schema: controlConfig,
});
const { buildId = installed } = config;
const logger = createLogger({ process: 'control', name: buildId, level: config.logLevel });
const revoked = openRevocationList({ path: config.revokedPath, caPath: config.tls.caPath });
// Kept between invocations of a warm function; both reconnect after their socket was frozen.
const client = await connectTemporal(config.temporal, config.payloadKeysPath);
const ledger = connectLedger({ ...config.ledger, tls: config.tls, revoked, logger });
followRevocations({ ledger, revoked, log: logger });
const parts = await controlWorkerOptions({
  ledger, site: ownSiteOf(config, revoked), client, payloadKeysPath: config.payloadKeysPath,
  rollouts: { ledger, prometheusUrl: config.prometheusUrl },
  reports: config, dns: { ...config, ledger, log: logger },
  pools: { ...config, ledger, log: logger },
});
const connectionOptions = {};
const version = { deploymentName: controlDeployment, buildId };
watchForFailover({ ledger, failover: failoverBy(client), log: logger });
checkSearchAttributes(client, logger);

/** Of the current invocation; an instance has one at a time. */
let remainingMs = (): number => 0;

/** The library's own timer leaves out the seconds that connecting and making the worker take. */
const stopInTime: WorkerPlugin = {
  name: 'novacron.stop-in-time',
  runWorker(worker, run) {
    const timer = setTimeout(() => {
      if (worker.getState() === 'RUNNING') worker.shutdown();
    }, Math.max(0, remainingMs() - shutdownBufferMs));
    return run(worker).finally(() => clearTimeout(timer));
  },
};

const work = runWorker(
  version,
  (lambda) => {
    Object.assign(lambda.workerOptions, parts, {
      shutdownGraceTime: graceMs, maxConcurrentActivityTaskExecutions: activitySlots,
      plugins: [stopInTime],
    });
    lambda.connectionOptions = connectionOptions;
    lambda.namespace = config.temporal.namespace;
    lambda.shutdownDeadlineBufferMs = shutdownBufferMs;
    lambda.runtimeOptions.telemetryOptions = { logging: { filter: 'WARN', forward: {} } };
  },
);

let rollout: Promise<unknown> | null = null;

/** Unknown counts as in use, since that only makes the invocation longer. */
const isUnused = (): Promise<boolean> => describeDeployment(client, controlDeployment)
  .then(({ unused }) => unused.includes(buildId), () => false);

/** The entry point. The worker polls for the task that caused the invocation, and what follows. */
export const handler: typeof work = async (event, context) => {
  // The certificate may have been replaced since the last invocation.
  Object.assign(connectionOptions, (await routeTo(config.temporal, 'worker')).options);
  const limitMs = await isUnused() ? standbyInvocationMs : Infinity;
  // As in main.ts, only the first build makes itself current. That needs a running poller.
  rollout ??= makeCurrent(client, version, 'first').catch((error: unknown) => {
    rollout = null;
    logger.warn({ err: error }, 'cannot read or set the current version');
  });
  remainingMs = () => Math.min(limitMs, context.getRemainingTimeInMillis());
  try {
    await work(event, { ...context, getRemainingTimeInMillis: remainingMs });
  } catch (error) {
    // This one only says that the worker has drained before the library's timer ended.
    if (!(error instanceof PromiseCompletionTimeoutError)) throw error;
  }
};
