/**
 * Does a fault to its victim among the sites and mends it: what is dead is started again, what
 * stands goes on, who was cut off hears the others again.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { CodedError } from '../../../contracts/failures.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { cutSite } from '../../network/far-networks.ts';
import { processesIn } from '../../network/network.ts';
import { sendSignal } from '../../processes.ts';
import { isAlive, markOf } from '../../state.ts';
import type { ProcessMark } from '../../state.ts';
import { freeze } from '../inject/freeze.ts';
import { powerOff, powerOffAll, powerOn } from '../inject/power.ts';
import { harmOf } from './cells.ts';
import type { SiteCell } from './cells.ts';
import { sideOf } from './ground.ts';
import type { Sides, SitesGround } from './ground.ts';

/** A dead process is started again after so long, as its system would do. */
const outageMs = 1_000;
/** How long clocks are wrong: several renewals of a site's lease. */
const wrongMs = 12_000;
const deathMsMax = 10_000;
const ledgerMsMax = 60_000;

/** `release` lets go of who is held at the phase, once the fault is there. */
export interface HarmOrder {
  readonly ground: SitesGround;
  readonly sides: Sides;
  readonly cell: SiteCell;
  readonly release: () => void;
}

/** Resolves when the fault is over and what can be mended is mended. */
export async function harm(order: HarmOrder): Promise<void> {
  const { ground, sides, cell: { victim, fault }, release } = order;
  const what = harmOf(fault);
  if (what.kind === 'cut') {
    const name = victim === 'other-voice' ? 'c' : sideOf(victim, sides).site.name;
    const mend = await cutSite(ground.sites.middle, name, what.way);
    release();
    await sleep(what.ms);
    return await mend();
  }
  if (victim.endsWith('-host') || victim.endsWith('-site')) {
    return what.kind === 'stop' ? await stall(order, what.ms) : await cutPower(order);
  }
  const process = await ground.processOf(victim, sides);
  if (what.kind === 'clock') {
    if (process === null) throw new CodedError('internal', `${victim} has no clock of its own`);
    const clock = ground.clockOf(process);
    clock.set(what);
    release();
    await sleep(wrongMs);
    return clock.mend();
  }
  const running = process === null ? null : process.lab.started(process.name);
  const mark = running?.mark ?? vmmOf(order);
  if (what.kind === 'stop') {
    sendSignal(mark, 'SIGSTOP');
    release();
    await sleep(what.ms);
    return void sendSignal(mark, 'SIGCONT');
  }
  sendSignal(mark, 'SIGKILL');
  await pollUntil(() => !isAlive(mark), { timeoutMs: deathMsMax });
  release();
  await sleep(outageMs);
  if (process !== null && running !== null) await process.lab.start(running.spec);
}

function vmmOf({ ground, sides, cell: { victim } }: HarmOrder): ProcessMark {
  const pid = ground.vmmPidAt(sideOf(victim, sides));
  if (pid !== null) return markOf(victim, pid);
  throw new CodedError('internal', `there is no ${victim}`);
}

async function cutPower({ ground, sides, cell: { victim }, release }: HarmOrder): Promise<void> {
  const { site, host } = sideOf(victim, sides);
  if (victim.endsWith('-host')) {
    await powerOff(site.lab, host);
    release();
    await sleep(outageMs);
    return await powerOn(site.lab, host);
  }
  const on = await powerOffAll(site.lab);
  release();
  await sleep(outageMs);
  await on(() =>
    pollUntil(() => site.ledger.listHosts().catch(() => null), { timeoutMs: ledgerMsMax }));
  // Points, and connections to its Temporal, are made anew by whoever wants them.
  await pollUntil(() => ground.entryAt(site), { timeoutMs: ledgerMsMax });
}

/** All processes of a host or site stand, guards too, and go on together. */
async function stall(
  { ground, sides, cell: { victim }, release }: HarmOrder, ms: number,
): Promise<void> {
  const { site: { lab }, host } = sideOf(victim, sides);
  const { hosts, controlNamespace } = lab.plan;
  const namespaces = victim.endsWith('-host') ? [host.namespace]
    : [controlNamespace, ...hosts.map(({ namespace }) => namespace)];
  const pidsOf = async (): Promise<number[]> =>
    (await Promise.all(namespaces.map(processesIn))).flat();
  const frozen = await freeze(pidsOf, `${lab.id}-${ground.guest.vm}`);
  release();
  await sleep(ms);
  await frozen.thaw();
}
