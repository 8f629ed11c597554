/** Evacuations of hosts: start and control. */
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import type { EvacuationCommand, EvacuationStatus } from '../../contracts/evacuation.ts';
import type { HostName } from '../../contracts/identity.ts';
import { operatorName, type ClientContext } from '../context.ts';
import { longOperation, operation } from '../definition.ts';
import { evacuationOf, evacuationSettingCommands, steerEvacuation } from '../evacuations.ts';
import type { StartedEvacuation } from '../evacuations.ts';
import { evacuationFields, evacuationLimits, evacuationPolicyOf } from '../input/evacuation.ts';
import * as kinds from '../input/kinds.ts';
import { evacuationWorkflow } from '../temporal/evacuation.ts';

const starting = (verb: 'evacuate' | 'drain', summary: string) => longOperation({
  route: `POST /v1/hosts/{host}/${verb}`, command: `host ${verb} <host>`, summary,
  access: 'operate', resource: 'cluster', input: { ...evacuationFields, request: kinds.request },
  workflow: evacuationWorkflow, result: results.evacuationOutcome,
  prepare: (_, { host, request, ...policy }) =>
    ({ version: 1, host, request, policy: evacuationPolicyOf(policy, verb === 'drain') }),
  handle: async (context, started, { host, request }): Promise<StartedEvacuation> => {
    const { handle, joined, recorded } = started;
    const { runId } = await handle.describe();
    const evacuation = { ...await evacuationOf(context, host, runId), runId, joined, request };
    // The host's latest evacuation may be another one by now.
    return recorded === undefined ? evacuation
      : { ...evacuation, preflight: async () => recorded, wait: async () => recorded };
  },
});

export const evacuateHost =
  starting('evacuate', 'Live-migrate all VMs off a host, and report those that cannot migrate');
export const drainHost = starting('drain', 'Cordon a host, then evacuate it');

export const getEvacuation = operation({
  route: 'GET /v1/hosts/{host}/evacuation', command: 'evacuation show <host>',
  summary: 'Show a host\'s running or latest evacuation', access: 'read', resource: 'cluster',
  perform: (context, { host }) => evacuationOf(context, host),
  present: async ({ host, url, progress }) => ({ host, workflowUrl: url, ...await progress() }),
  output: resources.evacuation,
});

export interface SteeredEvacuation {
  readonly done: readonly EvacuationCommand['kind'][];
  /** Its `refused` lists the migrations that did not apply the commands. */
  readonly status: EvacuationStatus;
}

const steer = async (
  context: ClientContext, host: HostName, commands: readonly EvacuationCommand[],
): Promise<SteeredEvacuation> => ({
  done: commands.map(({ kind }) => kind), status: await steerEvacuation(context, host, commands),
});

const steered = {
  access: 'operate', resource: 'cluster',
  output: resources.details, result: results.evacuationStatus,
} as const;

export const setEvacuation = operation({
  route: 'PATCH /v1/hosts/{host}/evacuation', command: 'evacuation set <host>', ...steered,
  summary: 'Change the limits of a running evacuation', input: evacuationLimits,
  perform: (context, { host, ...settings }) =>
    steer(context, host, evacuationSettingCommands(context, settings)),
  present: ({ status }) => status,
});

const steering = (kind: 'pause' | 'resume' | 'cancel', summary: string) => operation({
  route: `POST /v1/hosts/{host}/evacuation/${kind}`, command: `evacuation ${kind} <host>`,
  summary, ...steered,
  perform: (context, { host }) => steer(context, host,
    [kind === 'cancel' ? { kind, by: operatorName(context.world) } : { kind }]),
  present: ({ status }) => status,
});

export const pauseEvacuation =
  steering('pause', 'Pause the migrations of an evacuation, and start no more');
export const resumeEvacuation = steering('resume', 'Resume a paused evacuation');
export const cancelEvacuation =
  steering('cancel', 'Start no more migrations, and cancel those before their point of no return');
