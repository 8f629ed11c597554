/** The restore activities of a host's task queue. */
import { codedActivities, withHeartbeat } from '../../../activities/coded-activity.ts';
import type { FunctionActivities } from '../../../contracts/functions/function.ts';
import type { RestoreHostActivities } from '../../../contracts/replication/restore.ts';
import { findPoint, recoveryPointOf } from '../../../lib/repository/find-point.ts';
import { keepSnapshot } from '../../../lib/repository/snapshots.ts';
import type { HostContext } from '../host-context.ts';
import { runHealthCheck } from './health-checks.ts';
import type { Restores } from './restores.ts';

export const restoreActivities = (
  { hypervisor, ledger }: HostContext, restores: Restores,
  { invokeFunction }: FunctionActivities,
): RestoreHostActivities => codedActivities<RestoreHostActivities>({
  findPoint: ({ repository, vm, point, inGroupSet }) => withHeartbeat(async (signal) => {
    const entry = await ledger.readVm(vm);
    const { id } = [entry?.protection, entry?.formerProtection]
      .find((known) => known?.repository === repository) ?? {};
    const store = await restores.store.open(repository, signal);
    const named = await findPoint(store, { vm, id, point });
    const found = inGroupSet === true ? await recoveryPointOf(store, named) : named;
    const { branch, sequence, capturedAtMs: takenAtMs, spec } = found;
    return { source: { repository, vm: found.vm, branch, sequence }, takenAtMs, spec };
  }),
  pinPoint: ({ source: { repository, ...point }, ...pin }) => withHeartbeat(async (signal) =>
    (await restores.store.open(repository, signal)).pin({ point, ...pin })),
  keepSnapshot: ({ source: { repository, ...point }, name }) => withHeartbeat(async (signal) =>
    keepSnapshot(await restores.store.open(repository, signal), point, name)),
  restoreVmFiles: (input) => withHeartbeat((signal) => restores.create(input, signal)),
  awaitFilled: ({ vm }) => withHeartbeat(
    (signal) => restores.awaitFilled(vm, signal), () => ({ percent: restores.percentOf(vm) })),
  verifyPoint: (source) => withHeartbeat((signal) =>
    restores.withPoint(source, signal, async (reader) => void await reader.verify())),
  runHealthCheck: (input) => withHeartbeat(
    (signal) => runHealthCheck({ hypervisor, invokeFunction }, input, signal)),
  connectVm: ({ vm }) => withHeartbeat(() => restores.connect(vm)),
});
