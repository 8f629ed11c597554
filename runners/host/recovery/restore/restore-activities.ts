/** The restore activities of a host's task queue. */
import type { Steps } from '../../../../activities/host-activities.ts';
import type { FunctionActivities } from '../../../../contracts/functions/function.ts';
import { vmName } from '../../../../contracts/identity.ts';
import type { RestoreHostActivities } from '../../../../contracts/recovery/restore.ts';
import { findForWorkflow } from '../../../../lib/repository/find-point.ts';
import { idIn } from '../../../../lib/repository/vm-history.ts';
import { keepSnapshot } from '../../../../lib/repository/snapshots.ts';
import type { HostContext } from '../../host-context.ts';
import { runHealthCheck } from './health-checks.ts';
import type { Restores } from './restores.ts';

export const restoreSteps = (
  { hypervisor, ledger }: HostContext, restores: Restores,
  { invokeFunction }: FunctionActivities,
): Steps<RestoreHostActivities> => ({
  findPoint: async (query, { signal }) => {
    const entry = await ledger.readVm(query.vm);
    const id = idIn(query.repository, entry);
    const store = await restores.store.open(query.repository, id ?? query.vm, signal);
    return findForWorkflow(store, { ...query, id, entry });
  },
  pinPoint: async ({ source: { repository, ...point }, ...pin }, { signal }) =>
    (await restores.store.open(repository, point.vm, signal)).pin({ point, ...pin }),
  keepSnapshot: async ({ source: { repository, ...point }, name }, { signal }) =>
    keepSnapshot(await restores.store.open(repository, point.vm, signal), point, name,
      await ledger.readVm(vmName(point.vm))),
  restoreVmFiles: (input, { signal }) => restores.create(input, signal),
  awaitFilled: ({ vm }, call) => {
    call.reportProgress?.(() => ({ percent: restores.percentOf(vm) }));
    return restores.awaitFilled(vm, call.signal);
  },
  verifyPoint: (source, { signal }) =>
    restores.withPoint(source, signal, async (reader) => void await reader.verify()),
  runHealthCheck: (input, { signal }) =>
    runHealthCheck({ hypervisor, invokeFunction }, input, signal),
  connectVm: ({ vm }) => restores.connect(vm),
});
