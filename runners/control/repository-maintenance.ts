/** The control worker's part of `maintainRepository`. */
import { Context } from '@temporalio/activity';
import { codedActivities, withHeartbeat } from '../../activities/coded-activity.ts';
import { readFailure } from '../../contracts/failures.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import type {
  MaintenanceActivities, MaintenanceOutcome,
} from '../../contracts/recovery/maintenance.ts';
import { findRepository, repositoryOf } from '../../lib/repository/registry.ts';

/** A sweep for unused parts reads every index, so each repository gets one in this time. */
const sweepEveryMs = 3_600_000;

interface Progress {
  /** The last VM that is done. */
  readonly vm: string;
  readonly outcome: MaintenanceOutcome;
}
const start: Progress = { vm: '', outcome: {
  vmCount: 0, mergedCount: 0, deletedCount: 0, deletedBytes: 0, failedCount: 0, failure: null } };

function advanced(sum: MaintenanceOutcome, more: Partial<MaintenanceOutcome>): MaintenanceOutcome {
  const add = (key: Exclude<keyof MaintenanceOutcome, 'failure'>) => sum[key] + (more[key] ?? 0);
  return {
    vmCount: sum.vmCount + 1, mergedCount: add('mergedCount'), deletedCount: add('deletedCount'),
    deletedBytes: add('deletedBytes'), failedCount: add('failedCount'),
    failure: sum.failure ?? more.failure ?? null,
  };
}

export function maintenanceActivities(
  { ledger, payloadKeysPath }: { readonly ledger: Ledger; readonly payloadKeysPath: string | null },
): MaintenanceActivities {
  const sweptAtMs = new Map<string, number>();
  return codedActivities<MaintenanceActivities>({
    maintainVms: ({ repository: name }) => {
      let progress = Context.current().info.heartbeatDetails as Progress | undefined ?? start;
      return withHeartbeat(async (signal) => {
        const entry = await findRepository(ledger, name);
        const repository = repositoryOf(entry, payloadKeysPath).withSignal(signal);
        const sweep = Date.now() - (sweptAtMs.get(name) ?? 0) >= sweepEveryMs;
        for (const vm of (await repository.listVms()).filter((one) => one > progress.vm).sort()) {
          const more = await repository.maintain({ vm, retention: entry.retention, sweep })
            .catch((error: unknown) => {
              const failure = readFailure(error);
              if (failure?.code !== 'repository/damaged') throw error;
              return { failedCount: 1, failure };
            });
          progress = { vm, outcome: advanced(progress.outcome, more) };
        }
        if (sweep) sweptAtMs.set(name, Date.now());
        return progress.outcome;
      }, () => progress);
    },
  });
}
