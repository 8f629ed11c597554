/** What many groups in the same three processes cost at rest, and what they decide together. */
import { fork } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { scriptPath } from '../../../lib/installation.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { quantile } from '../../../lib/quantile.ts';
import { LedgerProcesses } from '../../histories/ledger-processes.ts';
import { cpuSecondsOf } from '../../processes.ts';
import type { GroupsLook, GroupsWork, Order } from './many-groups-member.ts';

const memberIds = [1, 2, 3];
const program = scriptPath('lab/bench/group/many-groups-member.ts');
/** Until every group has a leader, and once more the time of an election. */
const settleTimeoutMs = 60_000;
const settledMs = 3_000;

/** Groups with nothing to decide. */
export interface IdleSample {
  /** Of one core, by one of the three processes. */
  readonly cpuShare: number;
  /** Of all three together, with every header, as the loopback device counts it. */
  readonly bytesPerSecond: number;
  /** While nothing happened; there should be none. */
  readonly elections: number;
}

/** Groups that all decide at once, one entry after the other in each. */
export interface BusySample {
  readonly bytes: number;
  /** Of all groups together. */
  readonly commitsPerSecond: number;
  /** From the proposal at the leader until it is applied there. */
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly lostCount: number;
  readonly cpuShare: number;
}

/** Bytes that this machine has sent to itself. Pure. */
export function loopbackBytes(text: string): number {
  const fields = /^\s*lo:\s*(.*)$/m.exec(text)?.[1]?.trim().split(/\s+/);
  return Number(fields?.[8] ?? 0);
}

async function ask<Answer>(members: readonly ChildProcess[], order: Order): Promise<Answer[]> {
  return await Promise.all(members.map(async (member) => {
    member.send(order);
    const [answer] = await once(member, 'message') as [Answer];
    return answer;
  }));
}

const cpuSecondsOfAll = (members: readonly ChildProcess[]): number =>
  members.reduce((sum, { pid }) => sum + cpuSecondsOf(pid ?? 0).hostSeconds, 0);

interface Look extends GroupsLook {
  readonly cpuSeconds: number;
  readonly bytes: number;
}

async function lookAt(members: readonly ChildProcess[]): Promise<Look> {
  const answers = await ask<GroupsLook>(members, 'look');
  return {
    leaderless: Math.max(...answers.map(({ leaderless }) => leaderless)),
    terms: Math.max(...answers.map(({ terms }) => terms)),
    cpuSeconds: cpuSecondsOfAll(members),
    bytes: loopbackBytes(readFileSync('/proc/net/dev', 'utf8')),
  };
}

async function measureBusy(
  members: readonly ChildProcess[], order: Exclude<Order, 'look'>,
): Promise<BusySample> {
  const cpuSeconds = cpuSecondsOfAll(members);
  const done = await ask<GroupsWork>(members, order);
  const times = done.flatMap((one) => one.times);
  return {
    bytes: order.bytes, commitsPerSecond: times.length / order.seconds,
    p50Ms: quantile(times, 0.5), p99Ms: quantile(times, 0.99),
    lostCount: done.reduce((sum, { lostCount }) => sum + lostCount, 0),
    cpuShare: (cpuSecondsOfAll(members) - cpuSeconds) / order.seconds / memberIds.length,
  };
}

async function measureIdle(
  members: readonly ChildProcess[], seconds: number, signal: AbortSignal,
): Promise<IdleSample> {
  const [startedMs, before] = [performance.now(), await lookAt(members)];
  await sleep(seconds * 1_000, undefined, { signal });
  const after = await lookAt(members);
  const tookSeconds = (performance.now() - startedMs) / 1_000;
  return {
    cpuShare: (after.cpuSeconds - before.cpuSeconds) / tookSeconds / memberIds.length,
    bytesPerSecond: (after.bytes - before.bytes) / tookSeconds,
    elections: after.terms - before.terms,
  };
}

/** Measures so many groups; null when some of them found no leader in a minute. */
export async function measureManyGroups({ groupCount, sizes, seconds, dir, interrupted }: {
  readonly groupCount: number; readonly sizes: readonly number[]; readonly seconds: number;
  readonly dir: string; readonly interrupted: AbortSignal;
}): Promise<{ readonly idle: IdleSample; readonly busy: readonly BusySample[] } | null> {
  const ledgers = await LedgerProcesses.prepare(memberIds, { parent: dir, isDirect: true });
  const members: ChildProcess[] = [];
  try {
    for (const id of memberIds) {
      await ledgers.configure(id, memberIds);
      members.push(fork(program, [join(ledgers.dir, `${id}.json`), String(groupCount)]));
    }
    const isLed = await pollUntil(async () => (await lookAt(members)).leaderless === 0,
      { timeoutMs: settleTimeoutMs, intervalMs: 200, signal: interrupted });
    if (!isLed) return null;
    await sleep(settledMs, undefined, { signal: interrupted });
    const idle = await measureIdle(members, seconds, interrupted);
    const busy: BusySample[] = [];
    for (const bytes of sizes) {
      interrupted.throwIfAborted();
      busy.push(await measureBusy(members, { bytes, seconds }));
    }
    return { idle, busy };
  } finally {
    for (const member of members) member.kill('SIGKILL');
    await ledgers.end();
  }
}
