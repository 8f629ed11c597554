/** Drills of recovery plans. */
import * as resources from '../../contracts/api/resources.ts';
import { checkInput } from '../../contracts/input/problems.ts';
import { drillPlan } from '../../contracts/recovery/plan.ts';
import * as results from '../../contracts/api/results/index.ts';
import type { RequestId } from '../../contracts/identity.ts';
import { drillWorkflowId, runDrillType } from '../../contracts/recovery/drill.ts';
import type { SignedDrillReport } from '../../contracts/recovery/drill.ts';
import type { RecoveryPlan } from '../../contracts/recovery/plan.ts';
import { workflowUrlOf, type ClientContext } from '../context.ts';
import { listOperation, longOperation, operation } from '../definition.ts';
import * as kinds from '../input/kinds.ts';
import { readDrill, readDrills, requestCancellation, type Drill } from '../temporal/drills.ts';
import type { Workflow } from '../temporal/workflow.ts';

const drilling: Workflow<{ plan: RecoveryPlan; request: RequestId }, SignedDrillReport, Drill> = {
  type: runDrillType, id: ({ plan, request }) => drillWorkflowId(plan.name, request),
  repeat: 'once', summary: ({ plan }) => `drill ${plan.name}`, progress: readDrill,
};

export const runDrill = longOperation({
  route: 'POST /v1/drills', command: 'drill run <plan>', access: 'operate', resource: 'plan',
  summary: 'Boot isolated copies of the VMs of a recovery plan, and check them',
  input: { plan: kinds.plan, request: kinds.request },
  workflow: drilling, result: results.drillOutcome,
  prepare: (_, input) =>
    ({ ...input, plan: checkInput({ schema: drillPlan, value: input.plan, source: 'the plan' }) }),
});

const viewOf = async (drill: Drill, context: ClientContext) => ({
  ...drill, signed: drill.signed ?? undefined, workflowUrl: await workflowUrlOf(context, drill.id),
});

export const listDrills = listOperation({
  route: 'GET /v1/drills', command: 'drill list', summary: 'List drills, newest first',
  access: 'read', resource: 'cluster', input: { limit: kinds.limit(20) },
  perform: async ({ backend }, { limit }) => readDrills(await backend.temporal(), limit),
  present: (drills, context) => Promise.all(drills.map((one) => viewOf(one, context))),
  item: resources.drill, key: ({ id }) => id, history: true,
});

export const getDrill = operation({
  route: 'GET /v1/drills/{drill}', command: 'drill show <id:drill>',
  summary: 'Show a drill with its signed report', access: 'read', resource: 'cluster',
  perform: async ({ backend }, { drill }) => readDrill(await backend.temporal(), drill),
  present: viewOf, output: resources.drill,
});

export const cancelDrill = operation({
  route: 'POST /v1/drills/{drill}/cancel', command: 'drill cancel <id:drill>',
  summary: 'End a drill, which cleans up and leaves a report',
  access: 'operate', resource: 'cluster',
  perform: async ({ backend }, { drill }) => {
    const client = await backend.temporal();
    await requestCancellation(client, drill);
    return readDrill(client, drill);
  },
  present: viewOf, output: resources.drill,
});
