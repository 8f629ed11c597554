/**
 * Turns a host's steps into the activities of its task queue. A step knows nothing of Temporal, so
 * that another site and an edge host's pending commands can call it too.
 *
 * Rules for a step:
 * 1. Steps are idempotent by `migration`, or by (VM, epoch) in the lifecycle. A repeated step
 *    returns the first one's result. It may arrive while the first still runs, because a timeout
 *    does not stop an attempt, so the runner serializes the steps of each VM.
 * 2. Before creating anything, a step reads the ledger and throws `ownership/refused` or
 *    `migration/cancelled` if the migration is no longer open: a late `prepareTarget` after
 *    `discardTarget` must leave nothing behind.
 * 3. Sessions (`copyDisk`, `copyMemoryAndSwitchOver`) belong to the runner, not to the call. A
 *    second call joins the running session. An aborted `signal` rejects that call at once; the
 *    session continues.
 * 4. A session is attended while such a call waits for it. After `timing.sessionUnattendedMsMax`
 *    without one (longer for a long copy) it ends itself: before Quiesced it proposes Abort and the
 *    VM keeps running; after Quiesced the ledger decides. A terminated workflow therefore leaves no
 *    session behind.
 * 5. Failures are CodedErrors; `retryable` in the failure table decides whether the step is
 *    retried.
 */
import { Context } from '@temporalio/activity';
import type { GossipViewActivities } from '../contracts/gossip-view.ts';
import type { VmName } from '../contracts/identity.ts';
import type { HostActivities } from '../contracts/migration.ts';
import type { OfflineHostActivities } from '../contracts/migration/offline.ts';
import type { PlanHostActivities } from '../contracts/migration/plan.ts';
import type { VmEntry } from '../contracts/ownership.ts';
import type { LifecycleHostActivities } from '../contracts/vm-lifecycle.ts';
import { codedActivities, expectedVmOfStep, whileBeating } from './coded-activity.ts';
import { requireExpectedVm, whileExpecting } from './host-vm-check.ts';

export interface StepCall {
  /** Aborted when the call is cancelled or times out, or the runner stops. */
  readonly signal: AbortSignal;
  /** True if Temporal repeats the activity with its original input. */
  readonly isRetry?: boolean;
  /** Sends what `read` returns as the heartbeat's detail, at once and with every later one. */
  readonly reportProgress?: (read: () => unknown) => void;
}

/** The steps that implement a contract's activities. */
export type Steps<Activities> = {
  readonly [Name in keyof Activities]:
    Activities[Name] extends (input: infer Input) => infer Result
      ? (input: Input, call: StepCall) => Result : never;
};

/** The steps of migrations and of the life cycle. */
export type VmSteps = Steps<HostActivities & OfflineHostActivities & PlanHostActivities
  & LifecycleHostActivities & GossipViewActivities>;

type Step = (input: never, call: StepCall) => Promise<unknown>;
type Activity = (input: never) => Promise<unknown>;
type ReadVm = (vm: VmName, signal: AbortSignal) => Promise<VmEntry | null>;

/** These find their session by its migration id, and must reach it while the ledger is down. */
const sessionSteps: ReadonlySet<string> = new Set<keyof VmSteps>([
  'copyDisk', 'copyMemoryAndSwitchOver', 'copyStoppedVm', 'commandSession', 'peekSession',
  'awaitEnding', 'abortSource',
]);

function onExpectedVm(step: Step, readVm: ReadVm): Step {
  return (input, call) => {
    const expected = expectedVmOfStep();
    if (expected === undefined) return step(input, call);
    return whileExpecting(expected, async () => {
      requireExpectedVm(await readVm(expected.vm as VmName, call.signal));
      call.signal.throwIfAborted();
      return step(input, call);
    });
  };
}

function attend(run: (call: StepCall) => Promise<unknown>): Promise<unknown> {
  let readProgress = (): unknown => null;
  return whileBeating((signal, beat) => run({
    signal, isRetry: Context.current().info.attempt > 1,
    reportProgress: (read) => {
      readProgress = read;
      beat();
    },
  }), () => readProgress());
}

/** Gives each step heartbeats, cancellation, coded failures and the check of its VM's identity. */
export function createHostActivities(
  steps: Readonly<Record<string, Step>>, readVm: ReadVm,
): Record<string, Activity> {
  const activities: Record<string, Activity> = {};
  for (const [name, step] of Object.entries(steps)) {
    const checked = sessionSteps.has(name) ? step : onExpectedVm(step, readVm);
    activities[name] = (input) => attend((call) => checked(input, call));
  }
  return codedActivities(activities);
}
