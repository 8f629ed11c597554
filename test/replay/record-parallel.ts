/**
 * Records drills and recoveries of several VMs in a cloud, as release 0.2.0 ran them:
 * `NOVACRON_BUNDLE=ITS/build/workflows.js node test/replay/record-parallel.ts [NAME…]`.
 * Build that bundle on this checkout's packages: a worker refuses one of another SDK version.
 * When one workflow task gets several results, the order of its commands depends on how many
 * promises each result passes through. So the VMs run a step apart, and their results come together.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { ApplicationFailure, type PayloadCodec } from '@temporalio/common';
import { Worker } from '@temporalio/worker';
import { workerDataConverter } from '../../client/temporal/connection.ts';
import { makeCurrent } from '../../client/temporal/deployment.ts';
import { cloudTaskQueue } from '../../contracts/cloud/move.ts';
import { failureFields } from '../../contracts/failures.ts';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { controlDeployment } from '../../runners/control/composition.ts';
import { devServerBench, Running } from '../workflows/support/workbench.ts';
import { cloud, cloudAnswers, planOf, subjectOf } from './cloud-answers.ts';
import { isToRecord, saveHistory } from './history-file.ts';

const codePath = process.env['NOVACRON_BUNDLE'];
if (codePath === undefined) throw new Error('needs NOVACRON_BUNDLE');
const { env, missing } = await devServerBench();
if (env === null) throw new Error(`needs ${missing}`);

/** One VM passes the step `turnstile` in each round. */
const drill = (...vms: string[]) =>
  ({ type: 'drillInCloud', turnstile: 'uploadDisks', input: { plan: planOf(vms), tag: 't', site: cloud } });
const recovery = (...vms: string[]) =>
  ({ type: 'recoverVms', turnstile: 'readCloudVm', input: { plan: planOf(vms), to: cloud, throwOnFailure: false } });
/** The order of the results breaks ties, so both orders are recorded. */
const scenes = {
  'cloud-drill-parallel': { ...drill('a', 'b', 'c'), order: 1 },
  'cloud-drill-parallel-failed': { ...drill('a', 'b', 'refused'), order: -1 },
  'cloud-recovery-parallel': { ...recovery('a', 'b', 'c', 'overtaken'), order: 1 },
  'cloud-recovery-parallel-failed': { ...recovery('a', 'b', 'c', 'refused'), order: -1 },
  // This one needs the bundle of a later release, which inspects guests.
  'cloud-drill-inspected': { ...drill('a', 'b', 'unprepared'), order: 1 },
};

let answers = cloudAnswers();
const waiting = new Set<{ readonly name: string; readonly vm: string; readonly answer: () => void }>();
const activities = Object.fromEntries(Object.keys(answers).map((name) => [name, async (input: unknown) => {
  const vm = String(subjectOf(input));
  await new Promise<void>((answer) => waiting.add({ name, vm, answer }));
  if (name !== 'launchInstance' || vm !== 'refused') return answers[name]!(input);
  // A stack would put this machine's paths into the history.
  throw Object.assign(ApplicationFailure.create(failureFields('cloud/rejected', 'scripted')), { stack: '' });
}]));

/** It holds up a workflow task, and the server keeps the results for the next one. */
let hold = Promise.withResolvers<void>();
hold.resolve();
const holdingCodec: PayloadCodec =
  { encode: async (payloads) => payloads, decode: (payloads) => hold.promise.then(() => payloads) };

const version = { deploymentName: controlDeployment, buildId: '0.2.0' };
const common = {
  connection: env.nativeConnection, activities, identity: 'recorder',
  dataConverter: { ...workerDataConverter(null), payloadCodecs: [holdingCodec] },
};
const workers = new Running();
workers.add(await Worker.create({ ...common, taskQueue: cloudTaskQueue }));
workers.add(await Worker.create({
  ...common, taskQueue: controlTaskQueue, workflowBundle: { codePath },
  sinks: { runs: { ended: { fn: () => undefined } } },
  workerDeploymentOptions: { version, useWorkerVersioning: true, defaultVersioningBehavior: 'PINNED' },
}));
await makeCurrent(env.client, version, 'always');

for (const [name, { type, input, turnstile, order }] of Object.entries(scenes)) {
  if (!isToRecord(name)) continue;
  answers = cloudAnswers();
  const handle = await env.client.workflow.start(type, { taskQueue: controlTaskQueue, workflowId: name, args: [input] });
  for (; (await handle.describe()).status.name === 'RUNNING'; await sleep(1_000)) {
    const steps = [...waiting].toSorted((a, b) => a.vm.localeCompare(b.vm));
    const due = steps.filter((step) => step.name !== turnstile || step === steps.find((one) => one.name === turnstile));
    if (due.length > 1) {
      hold = Promise.withResolvers();
      await handle.signal('hold', true);
    }
    for (const step of order > 0 ? due : due.toReversed()) {
      waiting.delete(step);
      await sleep(200).then(step.answer);
    }
    await sleep(200).then(hold.resolve);
  }
  console.log(JSON.stringify(await handle.result(), ['rows', 'vms', 'state', 'passed', 'failure', 'code']));
  await saveHistory(name, handle);
}
await workers.stop();
await env.teardown();
