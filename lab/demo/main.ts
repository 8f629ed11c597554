/**
 * `novacron demo`: two lab hosts on this machine, a VM that runs Redis, a client that keeps writing
 * to it, and one live migration. The lab stays up afterwards, so that the run can be inspected in
 * Temporal's UI and the next demo starts faster; `--down` removes it.
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import { nextView, progressLine } from '../../cli/progress.ts';
import type { ProgressView } from '../../cli/progress.ts';
import { workflowUrl } from '../../client/temporal/workflow-url.ts';
import { CodedError } from '../../contracts/failures.ts';
import { hostName, requestId } from '../../contracts/identity.ts';
import type { MigrationId, VmName } from '../../contracts/identity.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import type { MigrationOutcome } from '../../contracts/migration.ts';
import type { Ledger, VmEntry } from '../../contracts/ownership.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { formatBytes } from '../../contracts/units.ts';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import {
  migrationOutcome, startMigration, viewMigration,
} from '../../client/temporal/migration.ts';
import { commandName, installationRoot } from '../../lib/installation.ts';
import { textTable } from '../../lib/table.ts';
import { signedIn, startApi } from '../api.ts';
import type { LabApi } from '../api.ts';
import { loadRequest } from '../bench/measure.ts';
import { OutsideClient } from '../client/outside-client.ts';
import { connectLabLedger, connectLabTemporal } from '../compose.ts';
import { scenarios } from '../scenarios/index.ts';
import type { DemoOptions, Scenario } from '../scenarios/scenario.ts';
import { closingLines, closingOf, demoFaults } from './closing.ts';
import { demoAddress, demoVm, prepareGuest } from './guests.ts';
import { readDemoOptions } from './options.ts';
import { demoConfigPath, demoName, removeDemo, setStage } from './stage.ts';
import type { Stage } from './stage.ts';
import { downCommand, seizeTurn, takeTurn } from './turn.ts';

const restingMs = 2_000;
const pollEveryMs = 250;

const begunMs = performance.now();
const tell = (text: string): void => {
  const seconds = ((performance.now() - begunMs) / 1000).toFixed(1);
  process.stderr.write(`${seconds.padStart(6)} s  ${text}\n`);
};

const newRequest = (): ReturnType<typeof requestId> => requestId(randomBytes(6).toString('hex'));

async function demoDown(): Promise<void> {
  const turn = await seizeTurn(demoName, installationRoot);
  const removed = await removeDemo();
  turn.leave();
  tell(removed.length === 0
    ? 'no demo lab was running' : `removed lab ${removed.join(', ')}`);
}

async function removeOldVm(client: Client, ledger: Ledger): Promise<void> {
  if (await ledger.readVm(demoVm) === null) return;
  tell('removing the VM of the previous demo');
  await runLifecycle(client, {
    step: 'stop', input: { version: 1, vm: demoVm, request: newRequest(), graceMs: 0 } });
  await runLifecycle(client, {
    step: 'delete', input: { version: 1, vm: demoVm, request: newRequest() } });
}

async function createVm(client: Client, spec: VmSpec): Promise<void> {
  const { outcome } = await runLifecycle(client, {
    step: 'create',
    input: { version: 1, host: hostName('h1'), start: true, request: newRequest(), spec },
  });
  if (outcome.kind !== 'completed') {
    throw new CodedError('vm/start-failed', outcome.kind === 'failed'
      ? `${outcome.failure.code}: ${outcome.failure.detail}` : 'creating the VM was cancelled');
  }
}

/** Follows the move on one line (a terminal) or silently, until its outcome. */
async function follow(client: Client, migration: MigrationId): Promise<MigrationOutcome> {
  const screen = process.stderr;
  const ended = migrationOutcome(client, migration);
  let open = true;
  ended.then(() => (open = false), () => (open = false));
  let view: ProgressView | null = null;
  while (open) {
    const seen = await viewMigration(client, migration).catch(() => null);
    if (seen !== null) {
      view = nextView(view, { status: seen.status, heartbeat: seen.status.progress });
      if (screen.isTTY) {
        screen.write(`\r\u001b[2K${progressLine(view, screen.columns ?? 100)}`);
      }
    }
    await Promise.race([ended.catch(() => undefined), sleep(pollEveryMs)]);
  }
  if (screen.isTTY) screen.write('\r\u001b[2K');
  return await ended;
}

async function entryOf(ledger: Ledger, vm: VmName): Promise<VmEntry> {
  const entry = await ledger.readVm(vm);
  if (entry === null) throw new CodedError('vm/unknown', vm);
  return entry;
}

interface Actors {
  readonly stage: Stage;
  readonly client: Client;
  readonly ledger: Ledger;
  readonly outside: OutsideClient;
  readonly api: LabApi;
}

async function moveAndWatch(actors: Actors, options: DemoOptions): Promise<boolean> {
  const { stage, client, ledger, outside, api } = actors;
  const [uiUrl, { temporal }] = [api.temporalUiUrl, stage.services];
  await outside.witness(loadRequest({
    dirtyBytesPerSecond: options.dirtyRate, workingSetBytes: options.workingSet,
    order: 'random', pages: 'full',
  }));
  await outside.witness({ op: 'start' });
  await outside.startWriting();
  await sleep(restingMs);
  const resting = await outside.report();
  const before = await outside.witness({ op: 'status' });
  const entryBefore = await entryOf(ledger, demoVm);
  await outside.mark();
  const request = newRequest();
  const target = hostName(entryBefore.owner === 'h1' ? 'h2' : 'h1');
  const { migration } = await startMigration(client, {
    version: 1, vm: demoVm, target, request, policy: defaultPolicy });
  tell(`migrating ${demoVm} from ${entryBefore.owner} to ${target}`);
  const outcome = await follow(client, migration);
  await sleep(1_000);
  const around = await outside.report();
  await outside.stopWriting();
  await outside.witness({ op: 'stop' });
  tell('checking every page and every acknowledged write');
  const after = await outside.witness({ op: 'verify' });
  const writes = await outside.readBack();
  const entryAfter = await entryOf(ledger, demoVm);
  const closing = closingOf({
    outcome, resting, around, writes, before, after, workflowId: migration,
    accelerator: stage.services.accelerator,
    workflowUrl: uiUrl === null ? null : workflowUrl({
      uiUrl, namespace: temporal.namespace, workflowId: migration, runId: null }),
    vcpus: options.vcpus, memoryBytes: options.memory,
    diskBytes: entryAfter.spec.disks[0]?.sizeBytes ?? 0,
    ownerBefore: entryBefore.owner ?? '', ownerAfter: entryAfter.owner ?? '',
    epochBefore: entryBefore.epoch, epochAfter: entryAfter.epoch,
  });
  const faults = demoFaults(closing, writes.connectionLost);
  if (outcome.kind === 'failed') {
    faults.push(`${outcome.failure.code}: ${outcome.failure.detail}`);
  }
  const link = closing.workflowUrl && signedIn(api, closing.workflowUrl);
  const shown = { ...closing, workflowUrl: link };
  for (const line of closingLines(shown, around.redis.gapMsMax, faults)) {
    process.stderr.write(`${line}\n`);
  }
  const { url: apiUrl, token: apiToken, webUrl } = api;
  if (options.json) {
    process.stdout.write(`${JSON.stringify({ ...closing, apiUrl, apiToken, webUrl })}\n`);
  }
  return faults.length === 0;
}

async function demo(options: DemoOptions): Promise<boolean> {
  const turn = await takeTurn(demoName, installationRoot);
  const stage = await setStage(tell);
  const client = await connectLabTemporal(stage.services);
  const ledger = connectLabLedger(stage.lab, stage.services);
  let login: string | null = null;
  // It starts while the guest boots.
  const starting = startApi(stage.lab, stage.services, { copyTo: demoConfigPath });
  const started = starting.catch(() => null);
  try {
    const guest = await prepareGuest(stage.lab, options, tell);
    await removeOldVm(client, ledger);
    await createVm(client, guest.spec);
    login = guest.login;
    tell(`booting VM ${demoVm}: ${options.vcpus} vCPU, ${formatBytes(options.memory)}`);
    const outside = await OutsideClient.whenGuestAnswers({
      labId: stage.lab.id, namespace: stage.lab.plan.clientNamespace, address: demoAddress,
    }, guest.bootMsMax);
    try {
      tell('Redis is up; a client outside the VM starts writing');
      return await moveAndWatch({ stage, client, ledger, outside, api: await starting }, options);
    } finally {
      await outside.close();
    }
  } finally {
    await ledger.close();
    await client.connection.close();
    const api = await started;
    turn.leave();
    process.stderr.write(['', 'The lab is still running.', ...textTable([
      ...(api === null ? [] : [['  web page', api.webUrl], ['  API', `${api.url}/openapi.json`]]),
      ['  Temporal UI', api?.temporalUiUrl ? signedIn(api, api.temporalUiUrl) : 'not available'],
      ['  list its VMs', `${commandName} vm list`],
      ...(login === null ? [] : [['  log in to the VM', login]]),
      ['  remove it', downCommand],
    ]), ''].join('\n'));
  }
}

async function showScenario(scenario: Scenario, options: DemoOptions): Promise<boolean> {
  const result = await scenario.run({ options, tell });
  const rows = Object.entries(result).map(([name, value]) =>
    [`  ${name}`, typeof value === 'object' ? JSON.stringify(value) : String(value)]);
  process.stderr.write(['', ...textTable(rows), ''].join('\n'));
  if (options.json) process.stdout.write(`${JSON.stringify(result)}\n`);
  return result.outcome === 'completed';
}

const options = readDemoOptions(process.argv.slice(2));
try {
  if (process.getuid?.() !== 0) {
    throw new CodedError('input/invalid', 'the demo needs root for network namespaces: use sudo');
  }
  const scenario = await scenarios[options.scenario]?.();
  if (options.down) await demoDown();
  else if (!await (scenario ? showScenario(scenario, options) : demo(options))) {
    process.exitCode = 1;
  }
} catch (error) {
  process.stderr.write(`demo: ${(error as Error).message}\n`);
  if (options.json) {
    const code = error instanceof CodedError ? error.code : 'internal';
    const { message } = error as Error;
    process.stdout.write(`${JSON.stringify({ outcome: 'failed', code, message })}\n`);
  }
  process.exitCode = 1;
}
