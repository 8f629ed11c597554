/** The cluster as a whole: its status, its ledger group and its sites. */
import { z } from 'zod';
import { readClusterStatus } from '../../../client/diagnosis/cluster-status.ts';
import { startFailover } from '../../../client/failovers.ts';
import { proposeOne } from '../../../client/ledger/propose-one.ts';
import { readDurationMs, readSiteName, readVmName } from '../../../client/parse.ts';
import { readEntry } from '../../../client/vms.ts';
import { duration, failoverRequest } from '../../../contracts/api/requests.ts';
import * as resources from '../../../contracts/api/resources.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { siteVm } from '../../../contracts/identity.ts';
import { checkInput } from '../../../contracts/input/problems.ts';
import { vmSpec } from '../../../contracts/runner.ts';
import { failbackSiteType } from '../../../contracts/sites/failback.ts';
import { listOperation, longOperation, operation } from '../operation.ts';
import type { Operation } from '../operation.ts';

const member = z.int().min(1).max(1_000_000);

export const clusterOperations: readonly Operation[] = [
  operation({
    id: 'getStatus', route: 'GET /v1/status', access: 'read', cli: ['status'], resource: 'cluster',
    summary: 'Check Temporal, the ledger and the control worker', output: resources.status,
    run: async ({ backend, services }) => {
      const { parts, hosts, vms, migrations } =
        await services.shared('status', async () => readClusterStatus(await backend.config()));
      const [hostCount, vmCount] = [hosts?.length, vms?.length];
      return { parts, hostCount, vmCount, migrations: migrations ?? [] };
    },
  }),
  operation({
    id: 'getGroup', route: 'GET /v1/group', access: 'read', cli: ['group status'],
    resource: 'cluster', summary: 'Show the members of the ledger', output: resources.details,
    run: async ({ backend }) => {
      const group = await (await backend.keeping()).readGroup();
      return { alone: group === null, members: [], ...group };
    },
  }),
  operation({
    id: 'setGroupMembers', route: 'PUT /v1/group/members', access: 'administer',
    resource: 'cluster', summary: 'Ask for other voting members; repeat it until `wanted` is null',
    cli: ['group members'], input: { members: z.array(member).min(1).max(7) },
    output: resources.details,
    run: async ({ backend }, { members }) => (await backend.keeping()).changeMembers(members),
  }),
  operation({
    id: 'transferGroupLead', route: 'POST /v1/group/transfer', access: 'administer',
    resource: 'cluster', summary: 'Ask the leader of the ledger to hand over to another member',
    cli: ['group transfer'], input: { to: member }, output: resources.details,
    run: async ({ backend }, { to }) => (await backend.keeping()).transferLead(to),
  }),
  listOperation({
    id: 'listSites', route: 'GET /v1/sites', access: 'read', cli: ['site status'],
    resource: 'cluster',
    summary: 'List the group of sites; empty if this site is alone', item: resources.site,
    list: async ({ backend }) => {
      if ((await backend.config()).site === undefined) return [];
      const { members, self, primary } = await (await backend.site()).look();
      return members.map((one) =>
        ({ ...one, isSelf: one.name === self, isPrimary: one.name === primary }));
    },
    key: ({ name }) => name,
  }),
  longOperation({
    id: 'failoverSite', route: 'POST /v1/sites/{site}/failover', access: 'administer',
    resource: 'cluster',
    summary: 'Start another site\'s VMs here once its lease has expired', cli: ['site failover'],
    input: { ...failoverRequest, offered: z.boolean().optional() },
    start: async (call, { site, ...options }) =>
      (await startFailover(call, { site: readSiteName(site) }, options)).workflowId,
  }),
  longOperation({
    id: 'failbackSite', route: 'POST /v1/sites/{site}/failback', access: 'administer',
    resource: 'cluster',
    summary: 'Shut down the VMs taken over from a site, so that it can start them again',
    cli: ['site failback'], input: { grace: duration.default('60s') }, workflow: failbackSiteType,
    start: async ({ backend }, { site, grace }) => (await backend.workflows()).runFailback({
      version: 1, site: readSiteName(site),
      graceMs: readDurationMs({ text: grace, option: 'grace', bareUnit: 's' }),
    }),
  }),
  operation({
    id: 'expectVm', route: 'PUT /v1/sites/{site}/vms/{vm}', access: 'administer', resource: 'spec',
    summary: 'Store the complete spec of another site\'s VM, so that it can fail over here',
    cli: ['site expect'], input: { spec: resources.details }, output: resources.change,
    run: async (call, input) => {
      const spec = checkInput({ schema: vmSpec, value: input.spec, source: 'spec' });
      const of = siteVm(readSiteName(input.site), readVmName(input.vm));
      return {
        changed: await proposeOne(call, { kind: 'expect', vm: readVmName(spec.name), of, spec }) };
    },
  }),
  operation({
    id: 'forgetVm', route: 'POST /v1/vms/{vm}/forget', access: 'administer', cli: ['site forget'],
    resource: 'vm', summary: 'Remove a spec that `expectVm` stored', output: resources.change,
    run: async (call, input) => {
      const { vm, epoch, owner } = await readEntry(call, input.vm);
      if (owner !== null) throw new CodedError('ownership/refused', `${vm} is here, on ${owner}`);
      return { changed: await proposeOne(call, { kind: 'delete', vm, epoch }) };
    },
  }),
];
