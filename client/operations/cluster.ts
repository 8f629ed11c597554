/** The cluster's status and its ledger group. */
import { z } from 'zod';
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { operation } from '../definition.ts';
import { required } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';

export const getStatus = operation({
  route: 'GET /v1/status', command: 'status', access: 'read', resource: 'cluster',
  summary: 'Check Temporal, the ledger and the control worker',
  perform: async ({ backend }) => {
    // Loaded on use, with Temporal's SDK.
    const { readClusterStatus } = await import('../diagnosis/cluster-status.ts');
    return readClusterStatus(await backend.config());
  },
  present: ({ parts, hosts, vms, migrations }) =>
    ({ parts, hostCount: hosts?.length, vmCount: vms?.length, migrations: migrations ?? [] }),
  output: resources.status,
});

const ofGroup =
  { resource: 'cluster', output: resources.details, result: results.ledgerGroup } as const;
const member = z.int().min(1).max(1_000_000);

export const getGroup = operation({
  route: 'GET /v1/group', command: 'group status', access: 'read', ...ofGroup,
  summary: 'Show the members of the ledger, their leader and their lag',
  perform: async ({ backend }) => (await backend.keeping()).readGroup(),
  present: (group) => ({ alone: group === null, members: [], ...group }),
});

export const setGroupMembers = operation({
  route: 'PUT /v1/group/members', command: 'group members <numbers>', access: 'administer',
  summary: 'Ask for other voting members; repeat it until `wanted` is null', ...ofGroup,
  input: { members: required(kinds.checked(z.array(member).min(1).max(7))) },
  perform: async ({ backend }, { members }) => (await backend.keeping()).changeMembers(members),
});

export const transferGroupLead = operation({
  route: 'POST /v1/group/transfer', command: 'group transfer', access: 'administer', ...ofGroup,
  summary: 'Ask the leader of the ledger to hand over to another member',
  input: { to: required(kinds.checked(member)) },
  perform: async ({ backend }, { to }) => (await backend.keeping()).transferLead(to),
});
