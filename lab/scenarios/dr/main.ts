/**
 * Disaster recovery between two sites: protect a database under writes, drill, lose the site,
 * recover, and fail back. Every step is a `novacron` command; an outside client judges the data.
 */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { DrillReport } from '../../../contracts/recovery/drill.ts';
import { recoveryTiming } from '../../../contracts/recovery/recovery.ts';
import type { RecoveryRow } from '../../../contracts/recovery/recovery.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { bytes, formatBytes, formatMillis } from '../../../contracts/units.ts';
import { probeAccelerator } from '../../../lib/kvm/accelerator.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { loadRequest } from '../../bench/measure.ts';
import { nowMs } from '../../client/gaps.ts';
import { OutsideClient } from '../../client/outside-client.ts';
import { demoAddress, demoVm, prepareGuest } from '../../demo/guests.ts';
import type { DemoGuest } from '../../demo/guests.ts';
import { namespaceExists } from '../../network/network.ts';
import { processesOfLab } from '../../processes.ts';
import type { ScenarioContext, ScenarioResult } from '../scenario.ts';
import { CopyWatch } from './copy-watch.ts';
import { RecoverySites, repository } from './recovery-sites.ts';
import type { Site } from './recovery-sites.ts';

const writingMs = 6_000;
/** Data in the database before it is protected, so that a failback has something not to send. */
const filledBytes = 8 << 20;
const returnMsMax = 120_000;

type Recovered = { readonly vms: readonly [RecoveryRow] };

interface Show extends ScenarioContext {
  readonly sites: RecoverySites;
  readonly main: Site;
  readonly standby: Site;
  readonly guest: DemoGuest;
  readonly plan: string;
  readonly clients: OutsideClient[];
}

/** Runs a command that boots the VM, and times it until the database accepts a new client. */
async function timedBoot<Result>(show: Show, boot: () => Promise<Result>) {
  const { lab } = show.standby;
  const beganMs = nowMs();
  const result = await boot();
  const client = await OutsideClient.whenGuestAnswers({
    labId: lab.id, namespace: lab.plan.clientNamespace, address: demoAddress, echoEveryMs: 1_000,
  }, show.guest.bootMsMax);
  show.clients.push(client);
  return { result, client, ms: Math.round(nowMs() - beganMs) };
}

async function protect(show: Show) {
  const { main, guest, options, tell } = show;
  const first = await timedBoot(show,
    () => main.run('vm', 'create', '--spec', main.file('spec', guest.spec)));
  await first.client.fill(filledBytes);
  await main.run('vm', 'stop', demoVm);
  const { client, ms: coldBootMs } = await timedBoot(show, () => main.run('vm', 'start', demoVm));
  tell(`${demoVm} runs Redis at the main site; a cold boot takes ${formatMillis(coldBootMs)}`);
  await client.witness(loadRequest({
    dirtyBytesPerSecond: options.dirtyRate, workingSetBytes: options.workingSet,
    order: 'random', pages: 'full',
  }));
  await client.witness({ op: 'start' });
  await client.startWriting();
  await main.run('protect', demoVm, '--to', repository, '--rpo', '5s');
  tell('protected: the first point is stored, and a client keeps writing');
  return { client, coldBootMs };
}

async function drill({ standby, plan, tell }: Show) {
  const { report } = await standby.attempt<{ report?: DrillReport }>('drill', 'run', plan);
  tell(`drill at the standby site: ${report?.outcome ?? 'no report'}`);
  const copies = (await standby.ledger.listVms()).map(({ vm }) => `VM ${vm}`);
  return {
    drillPassed: report?.outcome === 'passed',
    leftovers: [...report?.sites.flatMap((site) => site.leftovers) ?? [], ...copies],
  };
}

async function failOver(show: Show, writer: OutsideClient) {
  const { main, standby, plan, tell } = show;
  const { ackedWrites } = await writer.report();
  const powerOn = await main.powerOff();
  const killedAtMs = nowMs();
  tell('the main site has lost its power; a recovery needs 15 s of silence');
  await sleep(recoveryTiming.silenceMsMin + 1_000);
  const { result: { vms: [row] }, client, ms: achievedRtoMs } = await timedBoot(show, () =>
    standby.run<Recovered>('recover', plan, '--fence', 'the demo has cut its power', '--yes'));
  const outageMs = Math.round(nowMs() - killedAtMs);
  const lost = await writer.lostWriteTimes();
  const pointAtMs = row.survey?.pointTakenAtMs ?? Infinity;
  tell(`recovered in ${formatMillis(achievedRtoMs)}; the last ${lost.length} writes are lost`);
  return { powerOn, client, figures: {
    achievedRpoMs: Math.round(killedAtMs - lost.reduce((a, b) => Math.min(a, b), killedAtMs)),
    achievedRtoMs, outageMs, ackedWrites,
    writesLostBeforePoint: lost.filter((atMs) => atMs < pointAtMs).length,
    writesLostAfterPoint: lost.filter((atMs) => atMs >= pointAtMs).length,
  } };
}

async function failBack(show: Show, writer: OutsideClient, powerOn: () => Promise<void>) {
  const { sites, main, standby, plan, tell } = show;
  await writer.startWriting();
  await Promise.all([powerOn(), sleep(writingMs)]);
  const isCeded = async () => (await main.ledger.readVm(demoVm))?.ceded;
  if (await pollUntil(isCeded, { timeoutMs: returnMsMax, intervalMs: 200 }) === null) {
    throw new CodedError('internal', 'the main site has not given up its old copy');
  }
  tell('the main site is back, has found the seal and keeps its old copy stopped');
  await writer.stopWriting();
  await standby.run('handover', plan);
  const receivedBefore = await sites.receivedBytes();
  const { result: { vms: [{ reused }] } } =
    await timedBoot(show, () => main.run<Recovered>('recover', plan));
  const failbackWireBytes = await sites.receivedBytes() - receivedBefore;
  tell(`failed back with ${formatBytes(bytes(failbackWireBytes))} over the WAN`);
  return {
    failbackBytes: reused?.downloadedBytes ?? null, changedBytes: reused?.changedBytes ?? null,
    failbackWireBytes, writesLostInFailback: (await writer.lostWriteTimes()).length,
  };
}

async function play(context: ScenarioContext, sites: RecoverySites, clients: OutsideClient[]) {
  const { options, tell } = context;
  const { accelerator } = await probeAccelerator();
  const [main, standby] = await sites.compose({
    accelerator, link: { rateBytesPerSecond: options.rate, rttMs: options.rttMs, lossShare: 0 } });
  tell(`two sites (${accelerator}) that share nothing but a repository on an S3 server`);
  const guest = await prepareGuest(main.lab, options, tell);
  const plan = standby.file('plan', { name: 'demo', repository,
    vms: [{ name: demoVm, timeout: guest.bootMsMax, checks: [{ tcp: 6379 }] }] });
  const show = { ...context, sites, main, standby, guest, plan, clients };
  const { client, coldBootMs } = await protect(show);
  const drilled = await drill(show);
  const recovered = await failOver(show, client);
  const back = await failBack(show, recovered.client, recovered.powerOn);
  return { accelerator, ...drilled, coldBootMs, ...recovered.figures, ...back };
}

export async function run(context: ScenarioContext): Promise<ScenarioResult> {
  if (context.options.guest === 'small' && context.options.disk === 0) {
    throw new CodedError('input/invalid', 'this scenario replicates a disk: --disk cannot be 0');
  }
  const sites = await RecoverySites.raise();
  const leave = (): void => void sites.lower().finally(() => process.exit(130));
  process.once('SIGINT', leave).once('SIGTERM', leave);
  const [copies, clients] = [new CopyWatch(sites.labs), new Array<OutsideClient>()];
  const seen = await play(context, sites, clients).finally(async () => {
    copies.close();
    await Promise.all(clients.map((client) => client.close()));
    await sites.lower();
  });
  const left = [...seen.leftovers, ...sites.labs.flatMap(({ id, plan, directories }) => [
    ...plan.namespaces.filter(namespaceExists), ...Object.values(directories).filter(existsSync),
    ...processesOfLab(id).map(({ pid }) => `process ${pid}`)])];
  for (const what of left) context.tell(`left behind: ${what}`);
  const runningCopiesMax = copies.takeCountMax(demoVm);
  const isRight = seen.drillPassed && runningCopiesMax === 1 && seen.failbackBytes !== null
    && seen.writesLostBeforePoint + seen.writesLostInFailback + left.length === 0;
  const result = { ...seen, runningCopiesMax, leftovers: left.length };
  return { outcome: isRight ? 'completed' : 'failed', ...result };
}
