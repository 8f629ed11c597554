/** Rollouts and feature flags. */
import { z } from 'zod';
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { cohortSize } from '../../contracts/rollout/cohort.ts';
import { changeText } from '../../contracts/rollout/input.ts';
import { rolloutIdPrefix } from '../../contracts/rollout/rollout.ts';
import type { RolloutCommand, RolloutStatus } from '../../contracts/rollout/rollout.ts';
import { operatorName, workflowUrlOf, type ClientContext } from '../context.ts';
import { listOperation, longOperation, operation } from '../definition.ts';
import { field, required } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { checkRollout, rolloutFields } from '../input/rollout.ts';
import { readChoice, readHostName } from '../parse.ts';
import { readFlags, writeFlag } from '../rollout/flags.ts';
import { rolloutWorkflow, TemporalRollouts } from '../temporal/rollouts.ts';

const rolloutsIn = async ({ backend }: ClientContext): Promise<TemporalRollouts> =>
  new TemporalRollouts(await backend.temporal());

const viewOf = async (status: RolloutStatus, context: ClientContext) => ({
  ...status, summary: changeText(status.change),
  workflowUrl: await workflowUrlOf(context, `${rolloutIdPrefix}${status.name}`),
});

export const startRollout = longOperation({
  route: 'POST /v1/rollouts', command: 'rollout start <change>',
  summary: 'Roll a change out in waves; the request id is the rollout\'s name',
  access: 'administer', resource: 'cluster', input: { ...rolloutFields, request: kinds.request },
  workflow: rolloutWorkflow, result: results.rolloutOutcome,
  prepare: (context, { request, ...input }) => {
    checkRollout(context, input);
    return { ...input, name: request };
  },
});

export const listRollouts = listOperation({
  route: 'GET /v1/rollouts', command: 'rollout list', summary: 'List rollouts, newest first',
  access: 'read', resource: 'cluster', input: { limit: kinds.limit(20) },
  perform: async (context, { limit }) => (await rolloutsIn(context)).list(limit),
  item: resources.rolloutRow, history: true,
  key: ({ name, startedAtMs }) => `${name} ${startedAtMs}`,
});

export const getRollout = operation({
  route: 'GET /v1/rollouts/{name}', command: 'rollout show <name>',
  summary: 'Show the waves of a rollout and the figures of their gates',
  access: 'read', resource: 'cluster',
  perform: async (context, { name }) => (await rolloutsIn(context)).status(name),
  present: viewOf, output: resources.rollout,
});

const steering = (verb: RolloutCommand, summary: string) => operation({
  route: `POST /v1/rollouts/{name}/${verb}`, command: `rollout ${verb} <name>`, summary,
  access: 'operate', resource: 'cluster',
  perform: async (context, { name }) =>
    (await rolloutsIn(context)).command(name, verb, operatorName(context.world)),
  present: viewOf, output: resources.rollout,
});

export const approveRollout = steering('approve', 'Let the next wave begin');
export const pauseRollout =
  steering('pause', 'Change no further host; a running gate and soak continue');
export const resumeRollout = steering('resume', 'Continue a rollout after a pause');
export const abortRollout = steering('abort', 'Stop, and leave the changed hosts as they are');
export const undoRollout = steering('undo', 'Restore what a running or ended rollout has changed');

export const listFlags = listOperation({
  route: 'GET /v1/flags', command: 'flag list', summary: 'List the feature flags and their values',
  access: 'read', resource: 'cluster',
  perform: readFlags, item: resources.flag, key: ({ name }) => name,
});

const hosts = kinds.names(readHostName, 'names', 'change only these hosts');

export const setFlag = operation({
  route: 'PUT /v1/flags/{name}', command: 'flag set <flag:name> <value>',
  summary: 'Set a flag to on or off at once, with no gate and no restart',
  access: 'administer', resource: 'cluster',
  input: {
    value: required(field(z.enum(['on', 'off']),
      (text: string) => readChoice({ text, option: 'a flag', choices: ['on', 'off'] as const }))),
    hosts,
    percent: kinds.percent(0, 100,
      { help: 'a stable share of the hosts gets the value, the rest the other' }),
  },
  perform: (context, { name, value, hosts: wanted, percent = 100 }) => {
    const other = value === 'on' ? 'off' : 'on';
    return writeFlag(context, name, wanted,
      (rank, count) => (rank < cohortSize(count, percent) ? value : other));
  },
  output: resources.flag,
});

export const resetFlag = operation({
  route: 'POST /v1/flags/{name}/reset', command: 'flag reset <flag:name>',
  summary: 'Return a flag to its default', access: 'administer', resource: 'cluster',
  input: { hosts }, output: resources.flag,
  perform: (context, input) => writeFlag(context, input.name, input.hosts, () => null),
});
