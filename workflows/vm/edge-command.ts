/** A lifecycle command on an edge host, which takes it from the ledger whenever it is connected. */
import type { DeferInput } from '../../contracts/edge/activities.ts';
import { controlSteps } from '../step-options.ts';
import type { Reached } from './lifecycle-run.ts';

/** How long a connected host is waited for, beyond a stop's grace period. */
const waitMs = 30_000;
const graceWaitMsMax = 600_000;

/** Ends as `pending` if the host is absent or slow; the command then stays in the ledger. */
export async function runOnEdge(input: DeferInput): Promise<Reached> {
  const { vm, host, command, desired, graceMs = 0 } = input;
  const index = await controlSteps.deferCommand(input);
  const untilMs = Date.now() + waitMs + Math.min(graceMs, graceWaitMsMax);
  for (;;) {
    const state = await controlSteps.followCommand({ vm, index });
    const { epoch } = state;
    if (state.kind === 'applied') {
      // A VM that is gone has epoch 0.
      const runState = command === 'delete' || epoch === 0 ? 'absent' : desired;
      const incarnation = runState === 'running' ? state.incarnation : null;
      return { host, runState, epoch, incarnation };
    }
    if (state.kind === 'left' || Date.now() > untilMs) {
      return { host, runState: 'pending', epoch, incarnation: null };
    }
  }
}
