/** Keeps members of a project to the protections and recovery points of their own VMs. */
import { readReplication } from '../../../client/host-status/replication.ts';
import { listPoints, listProtections, protectVm } from '../../../client/operations/protection.ts';
import { listStrandedVms } from '../../../client/operations/recovery.ts';
import {
  cloneVm, deleteSnapshot, listSnapshots, restoreVm, revertSnapshot,
} from '../../../client/operations/restores.ts';
import { protectedVms } from '../../../contracts/recovery/protection.ts';
import { nameKey } from '../../../contracts/vm-index/query.ts';
import { guard, type Handler } from '../defined.ts';
import { isMember, needsClusterRole, refuseReservedName } from '../member-limits.ts';
import type { Operation } from '../operation.ts';
import {
  refuseEarlierVm, requireSnapshot, restoredPoint, usable, usableSnapshots,
} from '../own-points.ts';
import { fileOperations } from '../recovery/files.ts';
import { addRepositoryOperation } from '../recovery/new-repository.ts';
import { getPointTimeline } from '../recovery/timeline.ts';

export const recoveryOperations: readonly Operation[] =
  [...fileOperations, addRepositoryOperation, getPointTimeline];

export const recoveryHandlers: readonly Handler[] = [
  guard(listProtections, async (call, only) => {
    const entries = await (await call.backend.ledger())
      .listVms({ keys: [only.vm === undefined ? 'protected' : nameKey(only.vm)] });
    // A VM that was just protected or migrated shows at once.
    const rows = await call.services.shared(`replication ${JSON.stringify(protectedVms(entries))}`,
      () => readReplication(call.backend, entries));
    const visible = new Set(entries.flatMap(({ vm, spec }) => (call.may(spec.project) ? vm : [])));
    return rows.filter(({ vm }) => visible.has(vm));
  }),
  guard(listStrandedVms, async (call, input) => {
    const rows = await call.services.shared(
      `stranded ${JSON.stringify(input)}`, () => listStrandedVms.run(call, input));
    return rows.filter(({ project }) => call.may(project));
  }),
  guard(protectVm, async (call, input) => {
    // A group freezes its VMs together, and its name is not scoped by project.
    if (input.group !== undefined && isMember(call)) throw needsClusterRole('setting a group');
    return protectVm.run(call, input);
  }),
  guard(listPoints, (call, input) =>
    usable(call, input.from, (from) => listPoints.run(call, { ...input, from }))),
  guard(restoreVm, async (call, input) =>
    restoreVm.run(call, { ...input, point: await restoredPoint(call, input) })),
  guard(listSnapshots, (call, { vm, from }) => usableSnapshots(call, vm, from)),
  guard(revertSnapshot, async (call, input) => {
    refuseEarlierVm(call, input);
    await requireSnapshot(call, input.vm, input.snapshot);
    return revertSnapshot.run(call, input);
  }),
  guard(deleteSnapshot, async (call, input) => {
    refuseEarlierVm(call, input);
    const from = await requireSnapshot(call, input.vm, input.snapshot, input.from);
    return deleteSnapshot.run(call, { ...input, from });
  }),
  guard(cloneVm, async (call, input) => {
    refuseReservedName(call, input.as);
    if (input.snapshot !== undefined) await requireSnapshot(call, input.vm, input.snapshot);
    return cloneVm.run(call, input);
  }),
];
