/** Clouds and standby disks. */
import { z } from 'zod';
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { readClouds } from '../cloud/clouds.ts';
import { cloudRequest, cloudWorkflow } from '../cloud/requests.ts';
import { endStandbys, keepStandbys, readCloudPlan, readStandbys } from '../cloud/standbys.ts';
import { listOperation, longOperation, operation } from '../definition.ts';
import { field, required, withDefault } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { readUsd } from '../parse.ts';

const takeFrom = kinds.text('cluster', 'that cluster has marked the VM, and is lost for good; '
  + 'revoke its cloud credentials, or a step that it has begun may stop, start or delete the VM');

export const listClouds = listOperation({
  route: 'GET /v1/clouds', command: 'cloud list', summary: 'List clouds with their VMs',
  access: 'read', resource: 'cluster',
  perform: readClouds, item: resources.cloud, key: ({ cloud }) => cloud,
});

export const checkCloud = longOperation({
  route: 'POST /v1/clouds/{cloud}/check', command: 'cloud check <cloud>',
  summary: 'Test sign-in, region, rights and quota, and give the minimal policy',
  access: 'operate', resource: 'cluster', readOnly: true,
  workflow: cloudWorkflow<'check'>(), result: results.cloudCheck,
  prepare: (context, input) => cloudRequest(context, { op: 'check', ...input }),
});

export const verifyCloud = longOperation({
  route: 'POST /v1/clouds/{cloud}/verify', command: 'cloud verify <cloud>',
  summary: 'Run the conformance suite on the account', access: 'administer', resource: 'cluster',
  input: { maxCost: required(field(z.number().describe('US dollars'),
    (usd: number | string, option) => (usd === 'none' ? null : readUsd(usd, option)),
    { argument: 'dollars', help: 'refuse a higher or unknown cost; none for no limit' })) },
  workflow: cloudWorkflow<'verify'>(), result: results.cloudVerification,
  prepare: (context, input) => cloudRequest(context, { op: 'verify', ...input }),
});

export const sweepCloud = longOperation({
  route: 'POST /v1/clouds/{cloud}/sweep', command: 'cloud sweep <cloud>',
  summary: 'Delete what NovaCron created and nothing uses',
  access: 'administer', resource: 'cluster',
  input: {
    dryRun: kinds.toggle('only list it'),
    run: kinds.text('name', 'only this run, even if the ledger knows neither it nor its VM'),
    takeFrom,
  },
  workflow: cloudWorkflow<'sweep'>(), result: results.cloudSweep,
  prepare: (context, input) => cloudRequest(context, { op: 'sweep', ...input }),
});

export const adoptInstance = longOperation({
  route: 'POST /v1/clouds/{cloud}/adopt', command: 'cloud adopt <cloud> <instance>',
  summary: 'Manage an existing instance as a VM', access: 'administer', resource: 'cluster',
  input: {
    instance: required(kinds.text('instance', 'its id at the provider')),
    as: required(kinds.vmName({ argument: 'vm', help: 'its name in NovaCron' })),
    segment: kinds.text('name', 'its network on a host; default: the only one'),
    takeFrom,
  },
  workflow: cloudWorkflow<'adopt'>(), result: results.cloudAdoption,
  prepare: (context, { as: vm, ...input }) => cloudRequest(context, { op: 'adopt', ...input, vm }),
});

export const prepareVm = longOperation({
  route: 'POST /v1/vms/{vm}/prepare', command: 'cloud prepare <vm>',
  summary: 'Change a guest so that it boots in every cloud', access: 'operate', resource: 'vm',
  workflow: cloudWorkflow<'prepare'>(), result: results.cloudPreparation,
  prepare: (context, input) => cloudRequest(context, { op: 'prepare', ...input }),
});

export const releaseVm = longOperation({
  route: 'POST /v1/vms/{vm}/release', command: 'cloud release <vm>',
  summary: 'Stop managing a cloud VM, and leave it running', access: 'administer', resource: 'vm',
  workflow: cloudWorkflow<'release'>(), result: results.cloudRelease,
  prepare: (context, input) => cloudRequest(context, { op: 'release', ...input }),
});

export const abandonMove = longOperation({
  route: 'POST /v1/vms/{vm}/abandon-move', command: 'cloud abandon <vm>',
  summary: 'Start the source of a failed cloud move whose target cannot be reached',
  access: 'administer', resource: 'vm',
  input: { fence: required(kinds.text('how', 'how you know that the new VM is off or isolated')) },
  workflow: cloudWorkflow<'abandon'>(), result: results.abandonedMove,
  prepare: (context, input) => cloudRequest(context, { op: 'abandon', ...input }),
});

const plan = { ...kinds.plan, read: readCloudPlan };
const maxCost = field(z.number().describe('US dollars'), readUsd, {
  argument: 'dollars', help: 'for a month in each cloud: a higher or unknown cost pauses updates',
});

export const planStandby = longOperation({
  route: 'POST /v1/standbys/plan', summary: 'Check a standby, and estimate its monthly cost',
  access: 'operate', resource: 'plan', readOnly: true,
  input: { plan: { ...plan, flag: undefined }, maxCost },
  workflow: cloudWorkflow<'plan-standby'>(), result: results.standbyPlans,
  prepare: (context, input) => cloudRequest(context, { op: 'plan-standby', ...input }),
});

export const startStandby = operation({
  route: 'POST /v1/standbys/start', command: 'cloud standby start <plan>',
  summary: 'Keep the disks of a recovery plan current in its clouds, or apply a changed plan',
  access: 'administer', resource: 'plan',
  input: { plan, every: withDefault(kinds.duration('pause between two updates'), '1min'), maxCost },
  perform: async ({ backend }, input) => {
    await keepStandbys(await backend.temporal(), input.plan,
      { everyMs: input.every, maxCost: input.maxCost });
    return { clouds: input.plan.clouds };
  },
  output: resources.details, result: results.standbyClouds,
});

export const showStandby = operation({
  route: 'POST /v1/standbys/show', command: 'cloud standby show <plan>',
  summary: 'Show how old the standby disks are', access: 'read', resource: 'plan', input: { plan },
  perform: async ({ backend }, input) =>
    ({ clouds: await readStandbys(await backend.temporal(), input.plan) }),
  output: resources.details, result: results.standbys,
});

export const stopStandby = operation({
  route: 'POST /v1/standbys/stop', command: 'cloud standby stop <plan>',
  summary: 'Stop the uploads and delete the standby disks',
  access: 'administer', resource: 'plan', input: { plan },
  perform: async ({ backend }, input) => {
    await endStandbys(await backend.temporal(), input.plan);
    return { clouds: input.plan.clouds };
  },
  output: resources.details, result: results.standbyClouds,
});
