/**
 * A plan of 1,000 VMs stays within the limits of a real Temporal server. The workflows, the ledger and
 * the placement are real; the repository and the hosts give scripted answers.
 */
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Worker } from '@temporalio/worker';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { codedActivities } from '../../activities/coded-activity.ts';
import { workerDataConverter } from '../../client/temporal/connection.ts';
import { makeCurrent } from '../../client/temporal/deployment.ts';
import { CodedError } from '../../contracts/failures.ts';
import { controlTaskQueue, hostTaskQueue, type VmName } from '../../contracts/identity.ts';
import { planLimits } from '../../contracts/recovery/plan.ts';
import type { HandoverOutcome, RecoveryControlActivities, RecoveryOutcome } from '../../contracts/recovery/recovery.ts';
import { branchName } from '../../contracts/recovery/repository.ts';
import { gib } from '../../contracts/units.ts';
import { sampleFacts, sampleHost, sampleProtection, sampleRepository, sampleSpec, sampleVm } from '../../lab/bench/scale/samples.ts';
import { createPayloadKeys } from '../../lib/codec/payload-keys.ts';
import { controlDeployment, controlWorkerOptions } from '../../runners/control/composition.ts';
import { systemMoment } from '../../runners/ledger/core.ts';
import { openLocalLedger } from '../../runners/testing/local-ledger.ts';
import { devServerBench, Running } from '../workflows/support/workbench.ts';

const dir = mkdtempSync(join(tmpdir(), 'novacron-large-plan-'));
const payloadKeysPath = join(dir, 'keys');
await createPayloadKeys(payloadKeysPath, Date.now());
const bench = await devServerBench({ payloadKeysPath });
if (bench.env === null) throw new Error(`needs ${bench.missing}`);
const { env } = bench;
// No host falls silent on a stopped clock.
const moment = systemMoment();
const ledger = (await openLocalLedger({ dir: null, now: () => moment })).as({ role: 'control', name: 'control' });
const workers = new Running();
const hosts = [0, 1, 2, 3, 4, 5].map(sampleHost);

const calls: Record<'seal' | 'start' | 'stop', VmName[]> = { seal: [], start: [], stop: [] };
const failing = new Map<string, CodedError>();
const numberOf = (vm: string): number => Number(vm.slice(3));
function note(step: keyof typeof calls | 'survey' | 'point', vm: VmName): void {
  const error = failing.get(`${step} ${vm}`);
  if (error !== undefined) throw error;
  if (step !== 'survey' && step !== 'point') calls[step].push(vm);
}

const repository = codedActivities<Pick<RecoveryControlActivities, 'surveyRecovery' | 'sealBranch'>>({
  surveyRecovery: async ({ vm }) => {
    note('survey', vm);
    const protection = sampleProtection(vm);
    const head = { branch: protection.branch, sequence: 7 };
    return {
      vm, point: { source: { repository: sampleRepository, vm, ...head }, takenAtMs: 0, spec: sampleSpec(numberOf(vm)) },
      pointAgeMs: 60_000, isNewest: true, head: { ...head, epoch: 1 }, writer: 'lost', silentForMs: 60_000,
      state: 'active', protection, local: null,
    };
  },
  sealBranch: async ({ survey: { vm, point, protection }, evidence, tag }) => {
    note('seal', vm);
    return { vm, epoch: 2, point: point.source, evidence, protection: { ...protection, branch: branchName(2, tag) } };
  },
});
type OfVm = { readonly vm: VmName };
const hostSteps = codedActivities({
  reuseDisks: async () => null, restoreVmFiles: async () => null, releaseVm: async () => null,
  runHealthCheck: async () => ({ check: 'TCP port 22', passed: true, detail: '' }),
  takePoint: async ({ vm }: OfVm) => note('point', vm),
  stopVm: async ({ vm }: OfVm) => note('stop', vm),
  startVm: async ({ vm }: OfVm) => {
    note('start', vm);
    return { runState: 'running' };
  },
});

beforeAll(async () => {
  const publicKeyPem = String(generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'pem' }));
  await ledger.propose(hosts.map((host) =>
    ({ kind: 'join-host', publicKeyPem, facts: { ...sampleFacts(host), memoryBytes: 1_024 * gib } })));
  const version = { deploymentName: controlDeployment, buildId: 'b1' };
  const control = await controlWorkerOptions({ ledger, site: null, client: env.client, payloadKeysPath });
  workers.add(await Worker.create({
    connection: env.nativeConnection, ...control, activities: { ...control.activities, ...repository },
    workerDeploymentOptions: { version, useWorkerVersioning: true, defaultVersioningBehavior: 'PINNED' },
  }));
  await makeCurrent(env.client, version, 'always');
  for (const host of hosts) {
    workers.add(await Worker.create({ connection: env.nativeConnection, taskQueue: hostTaskQueue(host),
      activities: hostSteps, dataConverter: workerDataConverter(payloadKeysPath) }));
  }
});
afterAll(async () => {
  await workers.stop();
  await env.teardown();
  rmSync(dir, { recursive: true, force: true });
});

/** The first VMs of the plan boot last. */
const orderOf = (vm: string): number => (numberOf(vm) < 60 ? 2 : 1);
const planOf = (length: number) => ({ name: 'all', repository: sampleRepository,
  vms: Array.from({ length }, (_, at) => ({ name: sampleVm(at), order: orderOf(sampleVm(at)), checks: [{ tcp: 22 }] })) });
const justLarge = planOf(planLimits.singleRunVmCountMax + 1);
const fenced = { fence: 'the power is off', acceptLoss: true };

let runCount = 0;
async function run<Outcome>(type: string, input: object): Promise<Outcome> {
  const handle = await env.client.workflow.start(type, {
    taskQueue: controlTaskQueue, workflowId: `run-${runCount += 1}`, args: [{ ...input, throwOnFailure: false }] });
  const outcome = await handle.result() as Outcome;
  const { historyLength, historySize = 0 } = await handle.describe();
  // Temporal warns from 10,240 events and 10 MiB.
  expect([historyLength < 2_000, historySize < 10 * 2 ** 20]).toEqual([true, true]);
  return outcome;
}

it('seals nothing if one VM cannot be surveyed, or if another recovery has the first seal', async () => {
  for (const [step, code] of [['survey vm-100', 'repository/no-point'], ['seal vm-0', 'recovery/claimed']] as const) {
    failing.set(step, new CodedError(code, 'scripted'));
    const { rows } = await run<RecoveryOutcome>('recoverVms', { plan: justLarge, ...fenced });
    expect(rows.flatMap(({ failure }) => failure?.code ?? [])).toEqual([code]);
    expect(calls.seal).toEqual([]);
    failing.clear();
  }
});

it('recovers 1,000 VMs in boot order, by their rules, past one that does not start', async () => {
  failing.set('start vm-500', new CodedError('vm/image-refused', 'scripted'));
  const { rows, failure } = await run<RecoveryOutcome>('recoverVms', { plan: planOf(planLimits.vmCountMax), ...fenced });
  expect(failure).toBeNull();
  expect(rows.filter(({ state }) => state !== 'healthy')).toMatchObject([{ vm: 'vm-500', state: 'sealed', failure: { code: 'vm/image-refused' } }]);
  expect(calls.start.map(orderOf)).toEqual([...Array(939).fill(1), ...Array(60).fill(2)]);
  const entries = await ledger.listVms();
  expect(new Set(entries.map(({ owner, spec }) => `${owner} ${spec.labels?.['app']}`)).size).toBe(1_000);
  expect(entries.find(({ vm }) => vm === 'vm-7')?.spec.boot).toEqual(sampleSpec(7).boot);
}, 1_200_000);

it('hands a large plan over in reverse order, and stops nothing if one point fails', async () => {
  failing.set('point vm-100', new CodedError('repository/key', 'scripted'));
  expect(await run<HandoverOutcome>('handOverVms', { plan: justLarge })).toMatchObject({ rows: [], failure: { code: 'repository/key' } });
  expect(calls.stop).toEqual([]);
  failing.clear();
  const { rows } = await run<HandoverOutcome>('handOverVms', { plan: justLarge });
  expect(rows.map(({ failure }) => failure)).toEqual(Array(101).fill(null));
  expect(calls.stop.map(orderOf)).toEqual([...Array(60).fill(2), ...Array(41).fill(1)]);
});

it('refuses to drill it', async () => {
  await expect(run('runDrill', { plan: justLarge })).rejects.toMatchObject({ cause: { type: 'input/invalid' } });
});
