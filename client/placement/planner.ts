/**
 * Runs batch planning in a thread: a large fleet takes seconds, and HiGHS can overrun its own time
 * limit. Without the solver's answer, the greedy plan stands.
 */
import { Worker } from 'node:worker_threads';
import type { HostName, VmName } from '../../contracts/identity.ts';
import type { RebalancePlan } from '../../contracts/placement/rebalance.ts';
import { scriptPath } from '../../lib/installation.ts';
import type { Snapshot } from '../../placement/report.ts';
import type { Batch } from '../../placement/solver.ts';

const solverMsMax = 4_000;

export type PlannerTask = { readonly snapshot: Snapshot } | { readonly batch: Batch };

/** The thread posts its greedy answer first, and then the solver's if there is one. */
function plan<Answer>(task: PlannerTask): Promise<Answer> {
  return new Promise((resolve, reject) => {
    const thread = new Worker(scriptPath('client/placement/planner-thread.ts'),
      { workerData: task, execArgv: [] });
    let timer: NodeJS.Timeout | undefined;
    let answer: Answer;
    thread.on('message', (message: Answer) => {
      answer = message;
      timer ??= setTimeout(() => void thread.terminate(), solverMsMax);
    });
    thread.on('error', (error) => { if (timer === undefined) reject(error); });
    thread.on('exit', () => {
      clearTimeout(timer);
      resolve(answer);
    });
  });
}

export const planner = {
  rebalance: (snapshot: Snapshot) => plan<RebalancePlan>({ snapshot }),
  evacuation: (batch: Batch) => plan<ReadonlyMap<VmName, HostName> | null>({ batch }),
};
