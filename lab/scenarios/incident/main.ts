/**
 * Repairs with nobody typing: a guest hangs, and then the host of a protected VM loses its power.
 * Meanwhile a healthy VM migrates, and a firewall drops the probes of another.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Incident } from '../../../contracts/health/incident.ts';
import { vmName } from '../../../contracts/identity.ts';
import { formatMillis } from '../../../contracts/units.ts';
import { probeAccelerator } from '../../../lib/kvm/accelerator.ts';
import type { OutsideClient } from '../../client/outside-client.ts';
import { powerOff } from '../../faults/inject/power.ts';
import { CopyWatch } from '../dr/copy-watch.ts';
import { repository } from '../dr/recovery-sites.ts';
import type { ScenarioContext, ScenarioResult } from '../scenario.ts';
import { startBlackbox, type Blackbox } from './blackbox.ts';
import { addressOf, IncidentStage, redisPort, waitFor, type Guest } from './stage.ts';

const [web, db, mover, blind] = ['web', 'db', 'mover', 'blind']
  .map((name, index): Guest => ({ name, octet: 10 + index })) as [Guest, Guest, Guest, Guest];
const goals = { detectMsMax: 30_000, repairMsMax: 120_000 };
const writingMs = 6_000;

const targetOf = (guest: Guest): string => `${addressOf(guest)}:${redisPort}`;

interface Show extends ScenarioContext {
  readonly stage: IncidentStage;
}

async function setUp({ stage, tell }: Show): Promise<OutsideClient[]> {
  const { site, lab } = stage;
  await Promise.all([
    stage.create(web, lab.host(1)), stage.create(blind, lab.host(1)),
    stage.create(mover, lab.host(2)),
    stage.create(db, lab.host(2), { failover: 'automatic', health: { recover: 'automatic' } }),
    site.run('incident', 'set', '--mode', 'act'),
  ]);
  await Promise.all([web, db, mover, blind].map((guest) => stage.untilHealth(guest, 'healthy')));
  await site.run('protect', db.name, '--to', repository, '--rpo', '5s');
  const writers = await Promise.all([web, db, mover, blind].map((guest) => stage.connect(guest)));
  await Promise.all(writers.map((writer) => writer.startWriting()));
  tell('four healthy guests under outside writers; db is protected, and may recover by itself');
  return writers;
}

/** Waits for the guest's incident to act, and then for the guest to serve a new client. */
async function timeRepair({ stage }: Show, guest: Guest, faultAtMs: number) {
  const { openedAtMs } = await waitFor(`${guest.name} has an incident`,
    async () => (await stage.incidents(guest))[0]);
  await stage.connect(guest);
  return { detectMs: openedAtMs - faultAtMs, repairMs: Date.now() - faultAtMs };
}

async function hangGuest(show: Show) {
  const { stage, stage: { site, lab }, tell } = show;
  await stage.block(lab.host(1), 'output', `ip daddr ${addressOf(blind)} drop`);
  const migration = site.run('migrate', mover.name, '--to', 'h1', '--watch');
  await stage.hang(web, lab.host(1));
  tell('the kernel of web hangs; mover migrates, and the probes of blind are dropped');
  const [times] = await Promise.all([timeRepair(show, web, Date.now()), migration]);
  tell(`web was noticed after ${formatMillis(times.detectMs)}, and serves again after ${
    formatMillis(times.repairMs)}`);
  return { hangDetectMs: times.detectMs, hangRepairMs: times.repairMs };
}

async function loseHost(show: Show, writer: OutsideClient) {
  const { stage, stage: { site, lab }, tell } = show;
  const faultAtMs = Date.now();
  await powerOff(lab, lab.host(2));
  tell('h2 has lost its power, and with it the disk of db');
  const { repairMs } = await timeRepair(show, db, faultAtMs);
  const [{ ackedWrites }, lost] = [await writer.report(), await writer.lostWriteTimes()];
  const { point } = (await site.ledger.readVm(vmName(db.name)))?.recovery ?? {};
  const { points } = await site.run<{ points: (typeof point & { capturedAtMs: number })[] }>(
    'points', db.name, '--limit', '1000');
  const { capturedAtMs = Infinity } = points.find(({ branch, sequence }) =>
    branch === point?.branch && sequence === point.sequence) ?? {};
  tell(`db serves from h1 after ${formatMillis(repairMs)}; ${lost.length} writes are lost`);
  await stage.untilHealth(db, 'healthy');
  return {
    hostLossRepairMs: repairMs, ackedWrites,
    writesLostBeforePoint: lost.filter((atMs) => atMs < capturedAtMs).length,
    writesLostAfterPoint: lost.filter((atMs) => atMs >= capturedAtMs).length,
  };
}

/** Steps beyond the one that each fault needs, and connections that healthy guests have lost. */
async function countFalseActions(incidents: readonly Incident[], bystanders: OutsideClient[]) {
  const reports = await Promise.all(bystanders.map((client) => client.report()));
  return reports.filter(({ connectionLost }) => connectionLost).length + incidents.reduce(
    (sum, { subject, steps }) => sum + Math.max(0,
      steps.length - Number(subject === web.name || subject === db.name)), 0);
}

async function play(show: Show, outside: (blackbox: Blackbox) => void) {
  const { stage, tell } = show;
  const { accelerator } = await probeAccelerator();
  await stage.compose(accelerator);
  tell(`two hosts (${accelerator}) with local disks, and a repository on an S3 server`);
  const [webWriter, dbWriter, ...bystanders] = await setUp(show);
  const blackbox = await startBlackbox(stage.lab, [web, db].map(targetOf));
  outside(blackbox);
  await sleep(writingMs);
  const hang = await hangGuest(show);
  const hangWritesLost = (await webWriter!.lostWriteTimes()).length;
  const loss = await loseHost(show, dbWriter!);
  const [ofWeb, ofDb] =
    await Promise.all([web, db].map((guest) => stage.untilIncident(guest, 'resolved')));
  for (const { id, timeline } of [ofWeb!, ofDb!]) {
    tell(`report ${id}: ${timeline.map(({ text }) => text).join(' > ')}`);
  }
  const incidents = await stage.incidents();
  return {
    accelerator, ...hang, hangWritesLost, ...loss,
    hangReportedMs: ofWeb!.repairMs, hangBlackboxMs: blackbox.outageMs(targetOf(web)),
    hostLossReportedMs: ofDb!.repairMs,
    hostLossBlackboxMs: blackbox.outageMs(targetOf(db)),
    blindHealth: (await stage.health(blind))?.state, incidentCount: incidents.length,
    falseActions: await countFalseActions(incidents, bystanders),
  };
}

export async function run(context: ScenarioContext): Promise<ScenarioResult> {
  const stage = await IncidentStage.raise(2);
  const leave = (): void => void stage.lower().finally(() => process.exit(130));
  process.once('SIGINT', leave).once('SIGTERM', leave);
  const [copies, probes] = [new CopyWatch([stage.lab]), new Array<Blackbox>()];
  const seen = await play({ ...context, stage }, (one) => probes.push(one)).finally(() => {
    for (const watch of [copies, ...probes]) watch.close();
    return stage.lower();
  });
  // A migration has a second, paused QEMU, so only the VMs of the incidents are counted.
  const runningCopiesMax = Math.max(...[web, db].map(({ name }) => copies.takeCountMax(name)));
  const isRight = runningCopiesMax === 1 && seen.hangDetectMs <= goals.detectMsMax
    && Math.max(seen.hangRepairMs, seen.hostLossRepairMs) <= goals.repairMsMax
    && seen.falseActions + seen.writesLostBeforePoint + seen.hangWritesLost === 0;
  const result = { ...seen, runningCopiesMax };
  return { outcome: isRight ? 'completed' : 'failed', ...result };
}
