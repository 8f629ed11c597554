/** The thread behind planner.ts. */
import { parentPort, workerData } from 'node:worker_threads';
import { planRebalance } from '../../placement/rebalance.ts';
import { rebalancePlan, rebalanceRequest } from '../../placement/report.ts';
import { hasCostBatch, solveEvacuation, solveRebalance } from '../../placement/solver.ts';
import { loadSolver } from './highs.ts';
import type { PlannerTask } from './planner.ts';

const task = workerData as PlannerTask;
const answer = (value: unknown): void => parentPort?.postMessage(value);

if ('batch' in task) {
  answer(null);
  answer(solveEvacuation(task.batch, await loadSolver()));
} else {
  const request = rebalanceRequest(task.snapshot);
  answer(rebalancePlan(task.snapshot, request, planRebalance(request)));
  const moves = hasCostBatch(request) ? solveRebalance(request, await loadSolver()) : null;
  if (moves !== null) answer(rebalancePlan(task.snapshot, request, moves));
}
