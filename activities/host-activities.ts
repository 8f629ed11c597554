/**
 * Activities of a host's task queue: HostOperations wrapped with heartbeats, cancellation and coded
 * failures.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { activityInfo } from '@temporalio/activity';
import type { GossipViewActivities } from '../contracts/gossip-view.ts';
import type { HostActivities, SessionProgress, StepInput } from '../contracts/migration.ts';
import type { OfflineHostActivities } from '../contracts/migration/offline.ts';
import type { PlanHostActivities } from '../contracts/migration/plan.ts';
import type { LifecycleHostActivities } from '../contracts/vm-lifecycle.ts';
import { codedActivities, withHeartbeat } from './coded-activity.ts';
import type { HostOperations, OperationCall } from './host-operations.ts';

const pollEveryMs = 250;
type AllHostActivities =
  HostActivities & PlanHostActivities & LifecycleHostActivities & GossipViewActivities
  & OfflineHostActivities;

/** Time allowed for a starting session to appear. */
const absentMsMax = 2_000;

/** Polls a session until at most `leftMs` remain; returns false if the session ends first. */
async function untilNear(
  poll: () => SessionProgress | null, leftMs: number, signal: AbortSignal,
): Promise<boolean> {
  let wasThere = false;
  for (let absentMs = 0; absentMs < absentMsMax; await sleep(pollEveryMs, null, { signal })) {
    const progress = poll();
    if (progress?.phase === 'ended' || (progress === null && wasThere)) return false;
    if ((progress?.etaMs ?? Infinity) <= leftMs) return true;
    wasThere = progress !== null;
    absentMs += wasThere ? 0 : pollEveryMs;
  }
  return false;
}

/**
 * All activities of a host's worker. Each heartbeats (timeout 3 s). The two copies and the
 * verification send their progress as heartbeat detail, which clients read from the pending
 * activity.
 */
export function createHostActivities(operations: HostOperations): AllHostActivities {
  const step = <Input, Answer>(
    run: (input: Input, call: OperationCall) => Promise<Answer>,
  ) => (input: Input): Promise<Answer> => withHeartbeat((signal) => run(input, { signal }));
  const session = <Input extends StepInput, Answer>(
    run: (input: Input, call: OperationCall) => Promise<Answer>,
  ) => (input: Input): Promise<Answer> =>
    withHeartbeat((signal) => run(input, { signal, isRetry: activityInfo().attempt > 1 }),
      () => operations.peekSession(input));

  return codedActivities<AllHostActivities>({
    inspectVm: step((input, call) => operations.inspectVm(input, call)),
    checkTarget: step((input, call) => operations.checkTarget(input, call)),
    prepareTarget: step((input, call) => operations.prepareTarget(input, call)),
    copyDisk: session((input, call) => operations.copyDisk(input, call)),
    copyMemoryAndSwitchOver: session((input, call) =>
      operations.copyMemoryAndSwitchOver(input, call)),
    commandSession: step((input, call) =>
      operations.commandSession(input, call).then(() => input.command.kind)),
    peekSession: async (input) => operations.peekSession(input),
    awaitEnding: ({ leftMs, ...input }) => withHeartbeat(
      (signal) => untilNear(() => operations.peekSession(input), leftMs, signal)),
    verifyTarget: (input) => withHeartbeat(
      (signal) => operations.verifyTarget(input, { signal }), () => operations.peekCheck(input)),
    resolveDamage: step((input, call) => operations.resolveDamage(input, call)),
    releaseSource: step((input, call) => operations.releaseSource(input, call)),
    abortSource: step((input, call) => operations.abortSource(input, call)),
    discardTarget: step((input, call) => operations.discardTarget(input, call)),
    inspectStoppedVm: step((input, call) => operations.inspectStoppedVm(input, call)),
    checkStoppedVm: step((input, call) => operations.checkStoppedVm(input, call)),
    copyStoppedVm: session((input, call) => operations.copyStoppedVm(input, call)),
    surveyMove: step((input, call) => operations.surveyMove(input, call)),
    surveyTarget: step((input, call) => operations.surveyTarget(input, call)),
    tellHeardHosts: async () => operations.heardHosts(),
    inspectImage: step((input, call) => operations.inspectImage(input, call)),
    createVmFiles: (input) => withHeartbeat(
      (signal) => operations.createVmFiles(input, { signal }),
      () => operations.peekCreation(input)),
    startVm: step((input, call) => operations.startVm(input, call)),
    stopVm: step((input, call) => operations.stopVm(input, call)),
    destroyVmFiles: step((input, call) => operations.destroyVmFiles(input, call)),
  });
}
