/** An edge host loses its link and its power, serves again while offline, and catches up. */
import type { EdgeHostReport } from '../../../client/edge/edge-hosts.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { OutsideClient } from '../../client/outside-client.ts';
import type { ScenarioContext, ScenarioResult } from '../scenario.ts';
import { core, EdgeSite } from './edge-site.ts';

const catchUpMsMax = 120_000;
const sampleEveryMs = 100;

export interface EdgeResult extends ScenarioResult {
  readonly servedOfflineAfterPowerCut: boolean;
  /** From power on until the guest answers. */
  readonly offlineBootMs: number;
  /** Writes that the guest had acknowledged before the power cut, and how many are missing. */
  readonly ackedWrites: number;
  readonly lostWrites: number;
  /** Commands that were pending while the host was absent, and that it has applied. */
  readonly pendingApplied: number;
  /** From the return of the link until the ledger has the offline boot and every confirmation. */
  readonly syncMs: number;
  readonly restartsOnReconnect: number;
  /** Most VMM processes of the VM on both hosts together, sampled every 100 ms. */
  readonly runningCopiesMax: number;
}

type Tell = ScenarioContext['tell'];

/** Returns the number of commands that were left pending. */
async function commandAbsentHost(site: EdgeSite, tell: Tell): Promise<number> {
  const commands = [site.creation('kiosk', 11), ['vm', 'delete', 'old', '--yes']];
  const results = await Promise.all(
    commands.map((command) => site.json<{ runState: string }>(core, ...command)));
  tell('the operator has created the VM kiosk and deleted the VM old: both are pending');
  return results.filter(({ runState }) => runState === 'pending').length;
}

async function surviveOffline(site: EdgeSite, before: OutsideClient, tell: Tell) {
  const { bootId } = await before.witness({ op: 'status' });
  await site.powerOff();
  tell('the edge host has lost power; it comes back without its link');
  const poweredAtMs = performance.now();
  await site.powerOn();
  const after = await site.client(10);
  const offlineBootMs = Math.round(performance.now() - poweredAtMs);
  const status = await after.witness({ op: 'status' }).finally(() => after.close());
  const { ackedWrites, lostWrites } = await before.readBackAfterBoot();
  tell(`till serves again, with ${ackedWrites - lostWrites} of ${ackedWrites} acknowledged writes`);
  return {
    servedOfflineAfterPowerCut: status.bootId !== bootId, offlineBootMs, ackedWrites, lostWrites };
}

/** Returns the time of the last ledger entry of the catch-up, and the commands applied. */
async function catchUp(site: EdgeSite, epochBefore: number) {
  const report = await pollUntil(async () => {
    const host = await site.json<EdgeHostReport>(core, 'edge', 'show', 'h2');
    return host.pending.length === 0 && host.events.some(({ kind, vm }) =>
      kind === 'command-applied' && vm === 'kiosk') && host;
  }, { timeoutMs: catchUpMsMax, intervalMs: 500 });
  const till = await pollUntil(async () => {
    const entry = await site.entry('till');
    return entry.lastStarted > epochBefore && entry;
  }, { timeoutMs: catchUpMsMax, intervalMs: 500 });
  if (report === null || till === null) {
    throw new CodedError('host/unreachable', 'the edge host has not caught up');
  }
  const applied = report.events.filter(({ kind }) => kind === 'command-applied').slice(-2);
  const kiosk = await site.entry('kiosk');
  return {
    appliedCount: applied.filter(({ vm, text }) =>
      (vm === 'old' ? text === 'delete' : kiosk.lastStarted > 0)).length,
    atMs: Math.max(till.changedAtMs, kiosk.changedAtMs, ...applied.map(({ atMs }) => atMs)),
  };
}

async function show(site: EdgeSite, tell: Tell): Promise<Omit<EdgeResult, 'runningCopiesMax'>> {
  await site.install();
  tell('h1 is the core; h2 has joined from behind NAT as an edge host');
  await Promise.all([
    site.json(core, ...site.creation('till', 10)),
    site.json(core, ...site.creation('old', 12), '--no-start')]);
  const client = await site.client(10);
  const { epoch } = await site.entry('till');
  try {
    await client.startWriting();
    await site.cutLink();
    tell('the VM till runs on h2 from images that h2 has fetched; the link is cut');
    await pollUntil(async () => (await client.report()).ackedWrites > 20, { timeoutMs: 30_000 });
    const [offline, pendingCount] = await Promise.all(
      [surviveOffline(site, client, tell), commandAbsentHost(site, tell)]);
    const bootId = (await client.awaitAnswer())?.bootId;
    const mendedAtMs = Date.now();
    await site.mendLink();
    tell('the link is back');
    const { appliedCount, atMs } = await catchUp(site, epoch);
    const restartsOnReconnect =
      Number(!bootId || (await client.awaitAnswer())?.bootId !== bootId);
    const pendingApplied = Math.min(pendingCount, appliedCount);
    const isGood = offline.servedOfflineAfterPowerCut && offline.lostWrites === 0
      && pendingApplied === 2 && restartsOnReconnect === 0;
    return {
      outcome: isGood ? 'completed' : 'failed', ...offline, pendingApplied,
      syncMs: atMs - mendedAtMs, restartsOnReconnect,
    };
  } finally {
    await client.close();
  }
}

export async function run({ tell }: Pick<ScenarioContext, 'tell'>): Promise<EdgeResult> {
  const site = await EdgeSite.raise();
  let runningCopiesMax = 0;
  let isOver = false;
  const sampling = pollUntil(async () => {
    runningCopiesMax = Math.max(runningCopiesMax, (await site.vmmsOf('till')).length);
    return isOver;
  }, { timeoutMs: Infinity, intervalMs: sampleEveryMs });
  try {
    const result = await show(site, tell);
    return { ...result, runningCopiesMax, ...(runningCopiesMax !== 1 && { outcome: 'failed' }) };
  } finally {
    isOver = true;
    await sampling;
    await site.lab.lower();
  }
}
