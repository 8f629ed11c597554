/**
 * The cloud worker: `novacron cloud worker`. It uses the operator's configuration and the cloud
 * sign-ins of its user, and keeps no state. Logs "ready" once it polls; SIGTERM stops it.
 */
import { hostname } from 'node:os';
import { parseArgs } from 'node:util';
import { Worker } from '@temporalio/worker';
import { connectedBackend } from '../../client/connected-backend.ts';
import { workerDataConverter } from '../../client/temporal/connection.ts';
import { cloudTaskQueue } from '../../contracts/cloud/move.ts';
import { timing } from '../../contracts/limits.ts';
import { openRepository } from '../../lib/repository/registry.ts';
import { createLogger } from '../telemetry.ts';
import { installTemporalRuntime, pollCount } from '../temporal-runtime.ts';
import { WorkerConnection } from '../worker-connection.ts';
import { Accounts } from './accounts.ts';
import { createCloudActivities } from './activities.ts';

const log = createLogger({ process: 'cloud', name: hostname() });

async function run(): Promise<void> {
  const { values } = parseArgs({ options: { config: { type: 'string' } } });
  const backend = connectedBackend(
    { flag: values.config ?? null, environment: process.env, workingDirectory: process.cwd() });
  const { temporal, payloadKeysPath, cloudDir } = await backend.config();
  await installTemporalRuntime(log);
  const connection = await WorkerConnection.open(temporal, log);
  const worker = await Worker.create({
    connection: connection.current, namespace: temporal.namespace, taskQueue: cloudTaskQueue,
    activities: createCloudActivities({
      accounts: new Accounts(cloudDir),
      readVm: async (vm) => (await backend.ledger()).readVm(vm),
      openRepository: async (name) =>
        openRepository({ ledger: await backend.ledger(), payloadKeysPath }, name),
    }),
    dataConverter: workerDataConverter(payloadKeysPath), identity: `cloud@${hostname()}`,
    maxConcurrentActivityTaskPolls: pollCount,
    // Running steps are cancelled at once, and the next worker resumes them.
    shutdownGraceTime: 0, maxHeartbeatThrottleInterval: timing.heartbeatEveryMs,
  });
  connection.follow(worker);
  for (const signal of ['SIGTERM', 'SIGINT']) {
    process.on(signal, () => { if (worker.getState() === 'RUNNING') worker.shutdown(); });
  }
  log.info({ cloudDir, temporal: temporal.address }, 'ready');
  await worker.run();
  await Promise.all([connection.close(), backend.close()]);
}

try {
  await run();
  log.info('stopped');
  // The SDKs keep connections open.
  process.exit(0);
} catch (error) {
  log.fatal({ reason: String(error) }, 'cloud worker failed');
  process.exit(1);
}
