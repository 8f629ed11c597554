/** Drills of recovery plans. */
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { RequestId } from '../../contracts/identity.ts';
import { drillWorkflowId, runDrillType } from '../../contracts/recovery/drill.ts';
import type { SignedDrillReport } from '../../contracts/recovery/drill.ts';
import type { RecoveryPlan } from '../../contracts/recovery/plan.ts';
import { workflowUrlOf, type ClientContext } from '../context.ts';
import { listOperation, longOperation, operation } from '../definition.ts';
import { required } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { readVmName } from '../parse.ts';
import { drillPlanOf, findImpossibleCheck, readDrillPlan } from '../recovery/plans/drill-plan.ts';
import { readDrill, readDrills, requestCancellation, type Drill } from '../temporal/drills.ts';
import type { Workflow } from '../temporal/workflow.ts';

const drilling: Workflow<{ plan: RecoveryPlan; request: RequestId }, SignedDrillReport, Drill> = {
  type: runDrillType, id: ({ plan, request }) => drillWorkflowId(plan.name, request),
  repeat: 'once', summary: ({ plan }) => `drill ${plan.name}`, progress: readDrill,
};

export const runDrill = longOperation({
  route: 'POST /v1/drills', command: 'drill run <plan>', access: 'operate', resource: 'plan',
  summary: 'Boot isolated copies of the VMs of a recovery plan, and check them',
  input: {
    plan: kinds.plan, request: kinds.request,
    strict: kinds.toggle('refuse a plan with a check that cannot pass, instead of warning'),
  },
  workflow: drilling, result: results.drillOutcome,
  prepare: async (context, { plan, request, strict }) => {
    const obstacle = await findImpossibleCheck(context, readDrillPlan(plan));
    if (obstacle !== null) {
      if (strict) throw new CodedError('drill/check', obstacle);
      // Programs written for 0.2.0 expect the report of a failed drill.
      context.warn?.([`the drill will fail, as ${obstacle}`]);
    }
    return { plan, request };
  },
});

export const planDrill = operation({
  route: 'POST /v1/drill-plans', command: 'drill plan <vms>',
  summary: 'Make the plan for a drill of some VMs',
  access: 'operate', resource: 'cluster', readOnly: true,
  input: {
    vms: required(kinds.names(readVmName, 'vms', 'the VMs (comma-separated)')), from: kinds.source,
    console: kinds.text('text',
      'check that the serial console shows this; default: "login:" if the VM itself shows it'),
    tcp: { ...kinds.count(1, 65_535, ''),
      flag: { argument: 'port', help: 'check that this port is open; needs a fixed address' } },
    agent: kinds.toggle('check that the guest agent responds'),
  },
  perform: (context, { vms, from, console, tcp, agent }) => drillPlanOf(context, { vms, from,
    checks: [console ? { console } : [], tcp ? { tcp } : [], agent ? { agent } : []].flat() }),
  output: resources.details, result: results.madePlan,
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
