/**
 * The activities of one host's task queue: HostOperations with heartbeats, cancellation and coded
 * failures around them. Decides nothing about VMs.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { GossipViewActivities } from '../contracts/gossip-view.ts';
import type {
  HostActivities, SessionOutcome, SessionProgress, StepInput,
} from '../contracts/migration.ts';
import type { PlanHostActivities } from '../contracts/migration/plan.ts';
import type { LifecycleHostActivities } from '../contracts/vm-lifecycle.ts';
import { codedActivities, withHeartbeat } from './coded-activity.ts';
import type { HostOperations, OperationCall } from './host-operations.ts';

const pollEveryMs = 250;
type AllHostActivities =
  HostActivities & PlanHostActivities & LifecycleHostActivities & GossipViewActivities;

/** A session that is about to begin is not there yet. */
const absentMsMax = 2_000;

/** Looks at a session until it has at most `leftMs` to go; false when there is none any more. */
async function untilNear(
  look: () => SessionProgress | null, leftMs: number, signal: AbortSignal,
): Promise<boolean> {
  let wasThere = false;
  for (let absentMs = 0; absentMs < absentMsMax; await sleep(pollEveryMs, null, { signal })) {
    const progress = look();
    if (progress?.phase === 'ended' || (progress === null && wasThere)) return false;
    if ((progress?.etaMs ?? Infinity) <= leftMs) return true;
    wasThere = progress !== null;
    absentMs += wasThere ? 0 : pollEveryMs;
  }
  return false;
}

/**
 * What the worker of a host registers. Every activity heartbeats (heartbeat time-out 3 s), the two
 * that copy with the session's progress as detail, the one that verifies with its check's; clients
 * read both from the pending activity.
 */
export function createHostActivities(operations: HostOperations): AllHostActivities {
  const step = <Input, Answer>(
    run: (input: Input, call: OperationCall) => Promise<Answer>,
  ) => (input: Input): Promise<Answer> => withHeartbeat((signal) => run(input, { signal }));
  const session = <Input extends StepInput, Answer>(
    run: (input: Input, call: OperationCall) => Promise<Answer>,
  ) => (input: Input): Promise<Answer> =>
    withHeartbeat((signal) => run(input, { signal }), () => operations.peekSession(input));

  return codedActivities<AllHostActivities>({
    inspectVm: step((input, call) => operations.inspectVm(input, call)),
    checkTarget: step((input, call) => operations.checkTarget(input, call)),
    prepareTarget: step((input, call) => operations.prepareTarget(input, call)),
    copyDisk: session((input, call) => operations.copyDisk(input, call)),
    copyMemoryAndSwitchOver: session<Parameters<HostActivities['copyMemoryAndSwitchOver']>[0],
      SessionOutcome>((input, call) => operations.copyMemoryAndSwitchOver(input, call)),
    commandSession: step((input, call) => operations.commandSession(input, call)),
    peekSession: async (input) => operations.peekSession(input),
    awaitEnding: ({ leftMs, ...input }) => withHeartbeat(
      (signal) => untilNear(() => operations.peekSession(input), leftMs, signal)),
    verifyTarget: (input) => withHeartbeat(
      (signal) => operations.verifyTarget(input, { signal }), () => operations.peekCheck(input)),
    resolveDamage: step((input, call) => operations.resolveDamage(input, call)),
    releaseSource: step((input, call) => operations.releaseSource(input, call)),
    abortSource: step((input, call) => operations.abortSource(input, call)),
    discardTarget: step((input, call) => operations.discardTarget(input, call)),
    surveyMove: step((input, call) => operations.surveyMove(input, call)),
    surveyTarget: step((input, call) => operations.surveyTarget(input, call)),
    tellHeardHosts: async () => operations.heardHosts(),
    createVmFiles: step((input, call) => operations.createVmFiles(input, call)),
    startVm: step((input, call) => operations.startVm(input, call)),
    stopVm: step((input, call) => operations.stopVm(input, call)),
    destroyVmFiles: step((input, call) => operations.destroyVmFiles(input, call)),
  });
}
