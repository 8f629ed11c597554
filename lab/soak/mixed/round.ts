/** One round of the mixed load. It leaves the cluster with the VMs and hosts that it found. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ListedPoint } from '../../../client/recovery/points.ts';
import type { Schedule } from '../../../client/temporal/schedules.ts';
import { pollUntil, retryOnError } from '../../../lib/poll.ts';
import { lightLoad, lookAt, putToWork } from '../../faults/guests.ts';
import { operationMsMax, type ApiUser } from './api-user.ts';
import { scrape } from './readings.ts';
import { createProtected, repository, type Stage } from './stage.ts';

const browseEveryMs = 10_000;
/** `delete-branch` refuses a branch that was written within the last minute. */
const branchIdleMs = 65_000;
const polling = { timeoutMs: operationMsMax, intervalMs: 1_000 };

const readPaths = [
  'status', 'vms', 'hosts', 'protections', 'health', 'operations', 'schedules', 'repositories',
  'events?limit=20', 'migrations?limit=5', 'drills?limit=5', 'hosts/h1/usage', 'hosts/h2/resources',
  'vms/resident/usage', 'vms/resident/logs', 'vms/resident/snapshots', 'vms/mover',
];

interface Round {
  readonly stage: Stage;
  readonly user: ApiUser;
  readonly number: number;
  readonly random: () => number;
}

/** Downtime is not judged here, and a busy machine must not keep a migration from converging. */
const migrate = (user: ApiUser, vm: string, to: string): Promise<void> =>
  user.run('migrate', `POST /v1/vms/${vm}/migrate`, { to, downtimeBudget: '5s' });

const newestPoint = async (user: ApiUser, vm: string): Promise<ListedPoint | undefined> =>
  (await user.read<{ items: ListedPoint[] }>(`/v1/vms/${vm}/points?limit=1`)).items[0];

async function runLifeCycle({ stage, user, number, random }: Round): Promise<void> {
  const vm = `job-${number}`;
  const [host, other] = random() < 0.5 ? ['h1', 'h2'] as const : ['h2', 'h1'] as const;
  await createProtected(stage.lab, user, { name: vm, octet: 20 + number % 200, host });
  await user.watchConsole(vm, 'terminate');
  await migrate(user, vm, other);
  await user.run('stop', `POST /v1/vms/${vm}/stop`);
  await user.run('start', `POST /v1/vms/${vm}/start`);
  const branch = (await newestPoint(user, vm))?.branch;
  await user.run('delete', `DELETE /v1/vms/${vm}`);
  stage.leftBranches.push({ vm, branch, deletedAtMs: Date.now() });
}

async function deleteBranches({ stage: { leftBranches }, user }: Round): Promise<void> {
  const due = leftBranches.filter(({ deletedAtMs }) => Date.now() - deletedAtMs > branchIdleMs);
  for (const { vm, branch } of leftBranches.splice(0, due.length)) {
    await user.count('deleteBranch', () => retryOnError(
      () => user.call(`POST /v1/repositories/${repository}/delete-branch`, { vm, branch }),
      { ...polling, isTransient: (error) => String(error).includes('is being maintained') }));
  }
}

async function useRecoveryPoints({ user, number }: Round): Promise<void> {
  const name = `round-${number}`;
  await user.run('backup', 'POST /v1/vms/resident/backup');
  await user.run('snapshot', 'POST /v1/vms/resident/snapshots', { name });
  const checks = [{ tcp: 6379 }, { console: 'witness ready' }];
  await user.run('drill', 'POST /v1/drills',
    { plan: { name: 'soak', repository, vms: [{ name: 'resident', timeout: '4min', checks }] } });
  await user.count('deleteSnapshot', () => user.call(`DELETE /v1/vms/resident/snapshots/${name}`));
}

/** The schedule also fires by itself, and a trigger during such a run is refused. */
const maintain = ({ user }: Round): Promise<void> => user.count('maintain', async () => {
  const [path, sinceMs] = [`/v1/schedules/maintain-${repository}`, Date.now()];
  await user.call(`POST ${path}/trigger`).catch((error: Error) => {
    if (!error.message.includes('schedule/busy')) throw error;
  });
  const ended = await pollUntil(async () => {
    const { firings } = await user.read<Schedule>(path);
    const failed = firings.find(({ outcome }) => outcome !== 'running' && outcome !== 'completed');
    return failed ?? firings.find(({ endedAtMs }) => (endedAtMs ?? 0) >= sinceMs);
  }, polling);
  if (ended === null) throw new Error('no run has ended');
  if (ended.outcome === 'completed') return;
  throw new Error(`${ended.workflowId} is ${ended.outcome}: ${ended.failure?.detail}`);
});

/** Writes to a guest during `work`, and then checks its replication, memory and database. */
async function underLoad(
  { stage, user }: Round, vm: keyof Stage['clients'], work: () => Promise<void>,
): Promise<void> {
  const client = stage.clients[vm];
  await client.mark();
  const before = await putToWork(client, lightLoad);
  await work();
  const sinceMs = Date.now();
  await user.count('replicate', async () => {
    const isNew = async () => ((await newestPoint(user, vm))?.capturedAtMs ?? 0) > sinceMs;
    if (await pollUntil(isNew, polling) === null) throw new Error(`${vm} gets no new point`);
  });
  await user.count('checkGuest', async () => {
    const { ackedWrites, connectionLost } = await client.report();
    const look = await lookAt(client, before, await client.witness({ op: 'status' }));
    const isWhole = look.lostWrites === 0 && look.selfCheckFailures === 0 && !look.counterWentBack;
    if (isWhole && ackedWrites > 0 && !connectionLost) return;
    throw new Error(`${vm}: ${JSON.stringify({ ...look, ackedWrites, connectionLost })}`);
  });
}

/** What an open web page and Prometheus do meanwhile. */
async function browse({ stage, user }: Round, signal: AbortSignal): Promise<void> {
  do {
    for (const path of readPaths) await user.read(`/v1/${path}`);
    for (const port of stage.metricsPorts.values()) await user.count('scrape', () => scrape(port));
    await user.watchConsole('resident', 'close');
  } while (await sleep(browseEveryMs, true, { signal }).catch(() => false));
}

const failuresOf = async (tasks: readonly Promise<void>[]): Promise<string[]> =>
  (await Promise.allSettled(tasks))
    .flatMap((end) => (end.status === 'rejected' ? (end.reason as Error).message : []));

/** Runs its tasks side by side, each to its end or first failure. Returns the failures. */
export async function runRound(round: Round): Promise<string[]> {
  const done = new AbortController();
  const browsing = failuresOf([browse(round, done.signal)]);
  const failures = await failuresOf([
    runLifeCycle(round), maintain(round).then(() => deleteBranches(round)),
    underLoad(round, 'resident', () => useRecoveryPoints(round)),
    underLoad(round, 'mover', async () => {
      for (const host of ['h1', 'h2']) await migrate(round.user, 'mover', host);
    }),
  ]);
  done.abort();
  return [...failures, ...await browsing];
}
