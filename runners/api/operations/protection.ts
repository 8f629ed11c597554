/** Protection, repositories, restores, drills and recoveries. */
import { z } from 'zod';
import { readCloudName } from '../../../client/cloud/clouds.ts';
import { readDurationMs, readRequestId } from '../../../client/parse.ts';
import { readReplication } from '../../../client/host-status/replication.ts';
import {
  checkRepository, deleteBranch, listPoints, listRepositories,
} from '../../../client/replication/repositories.ts';
import type { Drill } from '../../../client/restore/drills.ts';
import { readPoint } from '../../../client/restore/restores.ts';
import { runHandover, runRecovery } from '../../../client/temporal/recovery.ts';
import {
  duration, hostName, optional, pathParameters, text, vmName,
} from '../../../contracts/api/requests.ts';
import * as resources from '../../../contracts/api/resources.ts';
import { recoveryPlan as plan } from '../../../contracts/replication/plan.ts';
import {
  backupVmType, fencingModes, protectedVms, protectVmType, unprotectVmType,
} from '../../../contracts/replication/protection.ts';
import { handOverVmsType, recoverVmsType } from '../../../contracts/replication/recovery.ts';
import { restoreVmType } from '../../../contracts/replication/restore.ts';
import { isMember, needsClusterRole } from '../member-limits.ts';
import { listOperation, longOperation, operation } from '../operation.ts';
import type { Call, Operation } from '../operation.ts';
import { restoredPoint, usable } from '../own-points.ts';

const drillOf = async ({ backend }: Call, drill: Drill) => ({
  ...drill, signed: drill.signed ?? undefined,
  workflowUrl: (await backend.workflows()).workflowUrl({ workflowId: drill.id, runId: null }),
});

export const protectionOperations: readonly Operation[] = [
  listOperation({
    id: 'listProtections', route: 'GET /v1/protections', access: 'read', inProjects: true,
    resource: 'projects',
    summary: 'List protected VMs with the age of their newest point', item: resources.protection,
    list: async ({ backend, services, may }) => {
      const entries = await (await backend.ledger()).listVms();
      // A VM that was just protected or migrated shows at once.
      const rows = await services.shared(`replication ${JSON.stringify(protectedVms(entries))}`,
        () => readReplication(backend, entries));
      const visible = new Set(entries.flatMap(({ vm, spec }) => (may(spec.project) ? vm : [])));
      return rows.filter(({ vm }) => visible.has(vm));
    },
    key: ({ vm }) => vm,
  }),
  longOperation({
    id: 'protectVm', route: 'POST /v1/vms/{vm}/protect', access: 'operate', cli: ['protect'],
    resource: 'vm',
    summary: 'Replicate a VM to a repository; fields that are left out keep their values',
    input: optional({
      to: text, rpo: duration, fencing: z.enum(fencingModes), group: text,
      applicationConsistentEvery: duration, wait: z.boolean(),
    }),
    workflow: protectVmType,
    start: async (call, { vm, ...options }) => {
      // A group freezes its VMs together, and its name is not scoped by project.
      if (options.group !== undefined && isMember(call)) throw needsClusterRole('setting a group');
      return call.client.protections.protect(vm, options);
    },
  }),
  longOperation({
    id: 'unprotectVm', route: 'POST /v1/vms/{vm}/unprotect', access: 'administer', resource: 'vm',
    summary: 'Stop replicating a VM', cli: ['unprotect'], input: { force: z.boolean().optional() },
    workflow: unprotectVmType,
    start: ({ client }, { vm, ...options }) => client.protections.unprotect(vm, options),
  }),
  longOperation({
    id: 'backupVm', route: 'POST /v1/vms/{vm}/backup', access: 'operate', inProjects: true,
    resource: 'vm', summary: 'Take a recovery point now', cli: ['backup'], workflow: backupVmType,
    start: ({ client }, { vm }) => client.protections.backup(vm),
  }),
  listOperation({
    id: 'listPoints', route: 'GET /v1/vms/{vm}/points', access: 'read', cli: ['points'],
    resource: 'points', summary: 'List the recovery points of a VM, newest first', history: true,
    input: { from: text.optional() }, item: resources.point, inProjects: true,
    list: (call, { vm, from }, countMax) =>
      usable(call, from, (repository) => listPoints(call, vm, { from: repository, countMax })),
    key: ({ repository, branch, sequence }) => `${repository} ${branch} ${sequence}`,
  }),
  longOperation({
    id: 'restoreVm', route: 'POST /v1/vms/{vm}/restore', access: 'operate', cli: ['restore'],
    resource: 'points', inProjects: true,
    summary: 'Restore a VM, or a copy of it, from a recovery point', workflow: restoreVmType,
    input: { point: text.default('latest'), ...optional(
      { as: vmName, replace: z.boolean(), from: text, host: hostName, wait: z.boolean() }) },
    start: async (call, { vm, ...options }) => call.client.restores.restore(vm,
      { ...options, point: await restoredPoint(call, vm, options), request: call.request }),
  }),
  listOperation({
    id: 'listRepositories', route: 'GET /v1/repositories', access: 'read', cli: ['repository list'],
    resource: 'cluster', summary: 'List repositories', item: resources.repository,
    list: (call) => listRepositories(call), key: ({ name }) => name,
  }),
  operation({
    id: 'checkRepository', route: 'POST /v1/repositories/{name}/check', access: 'operate',
    resource: 'cluster',
    summary: 'Check that the newest point of each VM opens', cli: ['repository check'],
    output: resources.details,
    run: async (call, { name }) => {
      const vms = [];
      for await (const { id, failure } of checkRepository(call, name)) vms.push({ id, failure });
      return { vms };
    },
  }),
  operation({
    id: 'deleteBranch', route: 'POST /v1/repositories/{name}/delete-branch', access: 'administer',
    resource: 'named-vm',
    summary: 'Delete all points of a branch', cli: ['repository delete-branch'],
    input: { vm: vmName, branch: text }, output: resources.details,
    run: (call, { name, vm, branch }) => deleteBranch(call, name, vm, branch),
  }),
  longOperation({
    id: 'runDrill', route: 'POST /v1/drills', access: 'operate', cli: ['drill run'],
    resource: 'plan', summary: 'Run a drill of a recovery plan', input: { plan },
    start: ({ client, request }, input) => client.drills.start(input.plan, { request }),
  }),
  listOperation({
    id: 'listDrills', route: 'GET /v1/drills', access: 'read', cli: ['drill list'],
    resource: 'cluster',
    summary: 'List drills with their reports, newest first', history: true, item: resources.drill,
    list: async (call, _, countMax) =>
      Promise.all((await call.client.drills.list({ countMax })).map((one) => drillOf(call, one))),
    key: ({ id }) => id,
  }),
  operation({
    id: 'getDrill', route: 'GET /v1/drills/{drill}', access: 'read', cli: ['drill show'],
    resource: 'cluster', summary: 'Show a drill with its signed report', output: resources.drill,
    run: async (call, { drill }) => drillOf(call, await call.client.drills.get(drill)),
  }),
  operation({
    id: 'cancelDrill', route: 'POST /v1/drills/{drill}/cancel', access: 'operate',
    resource: 'cluster', summary: 'Cancel a drill', cli: ['drill cancel'], output: resources.drill,
    run: async (call, { drill }) => {
      await call.client.drills.cancel(drill);
      return drillOf(call, await call.client.drills.get(drill));
    },
  }),
  longOperation({
    id: 'recoverVms', route: 'POST /v1/recoveries', access: 'administer', cli: ['recover'],
    resource: 'plan',
    summary: 'Start the VMs of a recovery plan at this site; `survey` is a dry run',
    input: {
      plan, mode: z.enum(['recover', 'survey', 'prefetch']).default('recover'),
      point: text.default('latest'), fence: text.optional(),
      hostDestroyed: z.boolean().default(false), acceptLoss: z.boolean().default(false),
      ...optional({ to: pathParameters.cloud, deletedIn: pathParameters.cloud }),
    },
    workflow: recoverVmsType,
    start: async ({ backend, world, request }, { fence, to, deletedIn, ...input }) =>
      runRecovery(await backend.temporal(), {
        ...input, fence: fence ?? null, request: readRequestId({ text: request, world }),
        point: readPoint(input.point, world.now()),
        ...(to !== undefined && { to: readCloudName(to) }),
        ...(deletedIn !== undefined && { deletedIn: readCloudName(deletedIn) }),
      }),
  }),
  longOperation({
    id: 'handOverVms', route: 'POST /v1/handovers', access: 'administer', cli: ['handover'],
    resource: 'plan',
    summary: 'Shut down the VMs of a recovery plan and release them for a lossless recovery',
    input: { plan, grace: duration.default('60s') }, workflow: handOverVmsType,
    start: async ({ backend }, input) => runHandover(await backend.temporal(), {
      plan: input.plan,
      graceMs: readDurationMs({ text: input.grace, option: 'grace', bareUnit: 's' }),
    }),
  }),
];
