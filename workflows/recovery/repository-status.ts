/** Has every machine check a repository. A workflow, because hosts are reached by task queue. */
import { proxyActivities, setWorkflowOptions } from '@temporalio/workflow';
import { controlTaskQueue, hostTaskQueue } from '../../contracts/identity.ts';
import { repositoryCheckTiming } from '../../contracts/recovery/repository-check.ts';
import type {
  RepositoryCheckActivities, RepositoryUsers, RepositoryVerdict, RepositoryStatusInput,
} from '../../contracts/recovery/repository-check.ts';
import { failureOf } from '../failure-of.ts';

/** Workflow `repositoryStatus`; a machine that does not respond in time counts as not checked. */
export async function repositoryStatus(
  { hosts, ...input }: RepositoryStatusInput,
): Promise<RepositoryUsers> {
  const ask = (taskQueue: string): Promise<RepositoryVerdict> =>
    proxyActivities<RepositoryCheckActivities>({
      taskQueue, retry: { maximumAttempts: 1 },
      scheduleToStartTimeout: repositoryCheckTiming.startMsMax,
      startToCloseTimeout: repositoryCheckTiming.stepMsMax,
    }).checkRepository(input).catch((error: unknown) => {
      const { code, message, detail } = failureOf(error);
      const reason = code === 'host/unreachable' ? 'it did not respond' : `${message}: ${detail}`;
      return { state: 'not-checked', reason };
    });
  const [controlWorker, verdicts] = await Promise.all([
    ask(controlTaskQueue),
    Promise.all(hosts.map(async (host) => ({ host, ...await ask(hostTaskQueue(host)) }))),
  ]);
  return { hosts: verdicts, controlWorker };
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, repositoryStatus);
