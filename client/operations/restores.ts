/** Restores, clones and snapshots, which are recovery points that are kept under a name. */
import { z } from 'zod';
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { CodedError } from '../../contracts/failures.ts';
import {
  cloneVmType, revertVmType, snapshotName, snapshotVmType, type Snapshot,
} from '../../contracts/guest/snapshot.ts';
import { connectVmType, restoreVmType } from '../../contracts/recovery/restore.ts';
import type { RestoreOutcome } from '../../contracts/recovery/restore.ts';
import type { LifecycleOutcome, VmInput } from '../../contracts/vm-lifecycle.ts';
import {
  parseCloneVmInput, parseRestoreVmInput, parseRevertVmInput, parseSnapshotVmInput,
} from '../../contracts/workflow-input.ts';
import * as stored from '../../lib/repository/snapshots.ts';
import { listOperation, longOperation, operation } from '../definition.ts';
import { parseWith, required, withDefault } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { openRepository } from '../recovery/repositories.ts';
import { heartbeatOf } from '../temporal/heartbeat.ts';
import type { Workflow } from '../temporal/workflow.ts';

export interface RestoreProgress {
  /** Null until the VM runs. */
  readonly filledPercent: number | null;
}

const filling = heartbeatOf<{ readonly percent: number }>('awaitFilled');

const fromPoint = (
  verb: string, type: string,
): Workflow<VmInput & { readonly as?: string }, RestoreOutcome, RestoreProgress> => ({
  type, id: (input) => `${verb}/${input.as ?? input.vm}/${input.request}`, repeat: 'once',
  summary: ({ vm }) => `${verb} ${vm}`,
  progress: async (client, id) => ({ filledPercent: (await filling(client, id))?.percent ?? null }),
});

const { request } = kinds;
const wait = kinds.toggle('wait until the disks no longer need the repository');
const host = kinds.host('host of the copy; default: the best one');
const earlierVm = kinds.toggle('it belongs to an earlier VM of the same name');
const result = results.restoreOutcome;

export const restoreVm = longOperation({
  route: 'POST /v1/vms/{vm}/restore', command: 'restore <vm>',
  summary: 'Boot a VM, or a copy of it, from a recovery point',
  access: 'operate', resource: 'points', inProjects: true,
  input: {
    point: kinds.point('latest, a point\'s id, snapshot:NAME, or the newest point'),
    as: kinds.vmName(
      { argument: 'name', help: 'restore a disconnected copy with new MAC addresses' }),
    replace: kinds.checked(z.boolean().describe('Confirms that the stopped VM loses its disks')),
    restart: kinds.toggle('in place: shut the VM down if it runs, once the point is found'),
    grace: kinds.grace, from: kinds.source, earlierVm, host, wait, request,
  },
  workflow: fromPoint('restore', restoreVmType), result,
  prepare: (_, { from, restart, grace, ...input }) => parseWith(
    parseRestoreVmInput, { ...input, repository: from, ...(restart && { graceMs: grace }) }),
});

export const cloneVm = longOperation({
  route: 'POST /v1/vms/{vm}/clone', command: 'vm clone <vm> <name:as>',
  summary: 'Boot a disconnected copy of a protected VM', access: 'operate', resource: 'vm',
  input: {
    as: required(kinds.vmName()),
    snapshot: kinds.passed<string>(snapshotName,
      { argument: 'name', help: 'default: the VM as it is now' }),
    host, wait, request,
  },
  workflow: fromPoint('clone', cloneVmType), result,
  prepare: (_, input) => parseWith(parseCloneVmInput, input),
});

const connection: Workflow<{ readonly vm: string }, LifecycleOutcome> = {
  type: connectVmType, id: ({ vm }) => `connect/${vm}`, repeat: 'separate',
  summary: ({ vm }) => `connect ${vm}`,
};

export const connectVm = longOperation({
  route: 'POST /v1/vms/{vm}/connect', command: 'vm connect <vm>',
  summary: 'Connect a restored copy to its network', access: 'operate', resource: 'vm',
  input: { force:
    withDefault(kinds.toggle('although a running VM has the same address in its spec'), false) },
  workflow: connection, result: results.lifecycleOutcome, prepare: (_, input) => input,
});

export const createSnapshot = longOperation({
  route: 'POST /v1/vms/{vm}/snapshots', command: 'vm snapshot create <vm> <name>',
  summary: 'Take a point of a protected VM, and keep it until it is deleted',
  access: 'operate', resource: 'vm', inProjects: true,
  input: { name: required(kinds.passed<string>(snapshotName)), request },
  workflow: fromPoint('snapshot', snapshotVmType), result,
  prepare: (_, { name, ...input }) => parseWith(parseSnapshotVmInput, { ...input, snapshot: name }),
});

export const revertSnapshot = longOperation({
  route: 'POST /v1/vms/{vm}/snapshots/{snapshot}/revert',
  command: 'vm snapshot revert <vm> <name:snapshot>',
  summary: 'Shut a VM down and boot it from a snapshot',
  access: 'operate', resource: 'vm', inProjects: true,
  input: { grace: kinds.grace, earlierVm, wait, request },
  workflow: fromPoint('revert', revertVmType), result,
  prepare: (_, { grace, ...input }) => parseWith(parseRevertVmInput, { ...input, graceMs: grace }),
});

export const listSnapshots = listOperation({
  route: 'GET /v1/vms/{vm}/snapshots', command: 'vm snapshot list <vm>',
  summary: 'List a VM\'s snapshots', access: 'read', resource: 'points', inProjects: true,
  input: { from: kinds.source },
  perform: async (context, { vm, from }): Promise<readonly Snapshot[]> => {
    const ledger = await context.backend.ledger();
    const entry = await ledger.readVm(vm);
    const only = from ?? entry?.protection?.repository;
    const found: Snapshot[] = [];
    for (const { name: repository } of only ? [{ name: only }] : await ledger.listRepositories()) {
      const store = await openRepository(context, repository);
      const snapshots = await stored.listSnapshots(store, vm, entry);
      found.push(...snapshots.map((one) => ({ ...one, repository })));
    }
    return found;
  },
  present: (oldestFirst) => oldestFirst.toReversed(),
  item: resources.snapshot, history: true,
  key: ({ repository, name, branch }) => `${repository} ${name} ${branch}`,
});

export const deleteSnapshot = operation({
  route: 'DELETE /v1/vms/{vm}/snapshots/{snapshot}',
  command: 'vm snapshot delete <vm> <name:snapshot>',
  summary: 'Delete a snapshot; retention then removes its point',
  access: 'operate', resource: 'points', inProjects: true, input: { from: kinds.source, earlierVm },
  perform: async (context, { snapshot, earlierVm: isMeant, ...place }) => {
    const found = stored.chooseSnapshot(await listSnapshots.run(context, place), snapshot, isMeant);
    if (found === undefined) throw stored.noSnapshot(place.vm, snapshot);
    if (found.earlierVm && !isMeant) throw new CodedError('restore/earlier-vm', snapshot);
    await stored.dropSnapshot(await openRepository(context, found.repository), found);
    return found;
  },
  output: resources.snapshot,
});
