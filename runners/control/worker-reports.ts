/** Tells the ledger that this worker polls, so that `novacron status` needs no trial workflow. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Worker } from '@temporalio/worker';
import type { Logger } from 'pino';
import { checkTemporal } from '../../client/temporal/connection.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import { reportTiming } from '../../contracts/status/reports.ts';
import type { ControlConfig } from '../config.ts';
import type { WorkerConnection } from '../worker-connection.ts';

interface WorkerReportOptions {
  readonly ledger: Pick<LedgerKeeping, 'reportStatus'>;
  readonly worker: Worker;
  readonly connection: WorkerConnection;
  readonly config: ControlConfig;
  readonly buildId: string;
  readonly log: Pick<Logger, 'debug'>;
}

/** Runs until the worker stops polling. */
export async function reportWorker(
  { ledger, worker, connection, config: { temporal }, buildId, log }: WorkerReportOptions,
): Promise<void> {
  while (worker.getState() === 'RUNNING') {
    try {
      await checkTemporal(connection.current, temporal.namespace);
      await ledger.reportStatus({ kind: 'worker', buildId });
    } catch (error) {
      log.debug({ error: String(error) }, 'the status could not be reported');
    }
    await sleep(reportTiming.everyMs, undefined, { ref: false });
  }
}
