/** The cluster's status and its ledger group. */
import { z } from 'zod';
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { isCloudName } from '../../contracts/cloud/places.ts';
import { CodedError } from '../../contracts/failures.ts';
import { reconcileNameCountMax, type ReconcileRequest } from '../../contracts/ledger/restore.ts';
import { operation } from '../definition.ts';
import { required } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { readHostName, readVmName } from '../parse.ts';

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

function readChoice(text: string): ReconcileRequest['keep'][number] {
  const [, vm, place] = /^([^=]+)=([^=]+)$/.exec(text) ?? [];
  if (vm !== undefined && place !== undefined) {
    return { vm: readVmName(vm), host: isCloudName(place) ? place : readHostName(place) };
  }
  throw new CodedError('input/invalid', `${JSON.stringify(text.slice(0, 80))} is not VM=HOST`);
}

export const reconcileLedger = operation({
  route: 'POST /v1/group/reconcile', command: 'group reconcile', access: 'administer', ...ofGroup,
  summary: 'Show the VMs that a restored ledger holds, and decide what their hosts cannot',
  result: results.ledgerRestore,
  input: {
    without: kinds.names(readHostName, 'hosts', 'stop waiting for hosts that are off for good'),
    keep: {
      ...kinds.names(readChoice, 'vm=host', 'take the copy on that host as the VM'),
      json: z.array(z.string().max(200)).max(reconcileNameCountMax),
    },
    forget: kinds.names(readVmName, 'vms', 'record these VMs as deleted; their files stay'),
  },
  perform: async ({ backend }, { without = [], keep = [], forget = [] }) => {
    if (Math.max(without.length, keep.length, forget.length) > reconcileNameCountMax) {
      throw new CodedError('input/invalid', `name at most ${reconcileNameCountMax} at a time`);
    }
    return (await backend.keeping()).reconcile({ without, keep, forget });
  },
});
