/** Labels, placement and rebalancing. Rules reach across projects, so members cannot set them. */
import { z } from 'zod';
import * as json from '../../contracts/api/requests.ts';
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { placeVmType, type PlacementAdvice } from '../../contracts/placement/advice.ts';
import {
  rebalanceStatusQuery, rebalanceVmsType, rebalanceWorkflowId,
} from '../../contracts/placement/rebalance.ts';
import type { RebalanceOutcome, RebalanceStatus } from '../../contracts/placement/rebalance.ts';
import { placementField, type VmPlacement } from '../../contracts/placement/rules.ts';
import { longOperation, operation } from '../definition.ts';
import { hearHosts } from '../host-status/gossip.ts';
import type { Values } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { policyOf } from '../input/migration.ts';
import { placementPolicy, rebalanceFields, rebalanceSettingsOf } from '../input/rebalance.ts';
import { readRequestId } from '../parse.ts';
import { changeHostLabels, changeVmRules, type LabelChanges } from '../placement/labels.ts';
import { planner } from '../placement/planner.ts';
import { codedError } from '../temporal/errors.ts';
import { runProbe } from '../temporal/runs.ts';
import type { Workflow } from '../temporal/workflow.ts';

const labelFields = {
  set: kinds.passed<LabelChanges>(z.record(z.string(), json.text)),
  remove: kinds.passed<readonly string[]>(z.array(json.text).max(1_000)),
};

const changesOf = ({ set, remove = [] }: Values<typeof labelFields>): LabelChanges =>
  ({ ...Object.fromEntries(remove.map((key) => [key, null])), ...set });

export const labelHost = operation({
  route: 'PATCH /v1/hosts/{host}/labels', command: 'host label <host> [labels...]',
  summary: 'Set and remove labels of a host', access: 'operate', resource: 'cluster',
  input: labelFields,
  perform: async (context, { host, ...labels }) =>
    ({ labels: await changeHostLabels(context, host, changesOf(labels)) }),
  output: resources.details, result: results.hostLabels,
});

export const labelVm = operation({
  route: 'PATCH /v1/vms/{vm}/labels', command: 'vm label <vm> [labels...]',
  summary: 'Set and remove labels of a VM, and replace its placement',
  access: 'operate', resource: 'vm',
  input: { ...labelFields, placement: kinds.passed<VmPlacement>(placementField) },
  perform: (context, { vm, placement, ...labels }) =>
    changeVmRules(context, vm, changesOf(labels), placement),
  output: resources.details, result: results.vmRules,
});

export const placeVm = operation({
  route: 'GET /v1/vms/{vm}/placement', command: 'place <vm>', access: 'operate', resource: 'vm',
  summary: 'Show where a migration without a target would take a VM',
  input: { policy: placementPolicy('try this policy instead of the VM\'s own') },
  perform: async ({ backend, world }, input) =>
    runProbe<PlacementAdvice>(await backend.temporal(), {
      type: placeVmType, input, workflowExecutionTimeout: '5 minutes',
      workflowId: `place/${input.vm}/${readRequestId({ text: undefined, world })}`,
    }),
  output: resources.details, result: results.placementAdvice,
});

export const planRebalance = operation({
  route: 'POST /v1/rebalance/plan', summary: 'Propose migrations that are worth their cost',
  access: 'operate', resource: 'cluster', readOnly: true, input: rebalanceFields,
  perform: async (context, input) => {
    const ledger = await context.backend.ledger();
    const [hosts, entries] = await Promise.all([ledger.listHosts(), ledger.listVms()]);
    const views = await hearHosts(context, hosts);
    return planner.rebalance(
      { ...rebalanceSettingsOf(input), hosts, entries, views, nowMs: context.world.now() });
  },
  output: resources.details, result: results.rebalancePlan,
});

const rebalancing: Workflow<object, RebalanceOutcome, RebalanceStatus> = {
  type: rebalanceVmsType, id: () => rebalanceWorkflowId, repeat: 'join',
  progress: (client, id) => client.workflow.getHandle(id).query(rebalanceStatusQuery),
};

export const rebalance = longOperation({
  route: 'POST /v1/rebalance', command: 'rebalance', access: 'operate', resource: 'cluster',
  summary: 'Migrate VMs to hosts that suit their rules and policies better', input: rebalanceFields,
  workflow: rebalancing, result: results.rebalanceOutcome,
  prepare: (_, input) => ({ ...rebalanceSettingsOf(input), move: policyOf(input) }),
});

export const cancelRebalance = operation({
  route: 'POST /v1/rebalance/cancel', access: 'operate', resource: 'cluster',
  summary: 'Cancel the running migration of a rebalancing if it still can, and start no more',
  perform: async ({ backend }) => {
    await (await backend.temporal()).workflow.getHandle(rebalanceWorkflowId).cancel()
      .catch((error: unknown) => { throw codedError(error, 'a running rebalancing'); });
    return { workflowId: rebalanceWorkflowId };
  },
  output: z.object({ workflowId: z.string() }),
});
