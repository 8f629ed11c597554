/**
 * Puts the packet-level emulator between the migration interfaces of host 1 and host 2: the
 * addresses move from the cable to its device, so that everything that was told an address keeps
 * it. Rate alone needs no emulator (limitRate); delay and loss do, the kernel here has no netem.
 */
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { nativeProgram } from '../../lib/installation.ts';
import { pollUntil } from '../../lib/poll.ts';
import { runCommand } from '../command.ts';
import { requireBuilt } from '../installed-files.ts';
import type { Lab } from '../lab.ts';
import type { LabProcess } from '../processes.ts';
import { wanCounters } from './wan-trust.ts';
import type { WanCounters } from './wan-trust.ts';

/** What a wide-area link is like. */
export interface WanShape {
  /** Null: no limit of its own; what is honest says wan-trust.ts. */
  readonly rateBytesPerSecond: number | null;
  readonly rttMs: number;
  readonly lossShare: number;
  /** Mean length of a burst of losses; absent: they are independent. */
  readonly burstPackets?: number;
  /** File with what it carries over time (`novacron-wan --help`); the rate is its mean then. */
  readonly trace?: string;
}

/** The same, with the seed of its losses. */
export interface WanLink extends WanShape {
  readonly seed: number;
}

/** Name of the emulator's device in both hosts; its counters are the wire then. */
export const wanDevice = 'wan0';
const program = nativeProgram('wan');

/** The queue: one bandwidth-delay product, at least 256 KiB. */
export function shapeArguments(link: WanShape): string[] {
  const product = ((link.rateBytesPerSecond ?? 62_500_000) * link.rttMs) / 1000;
  return [
    link.trace === undefined
      ? `rate=${((link.rateBytesPerSecond ?? 0) * 8) / 1e6}` : `trace=${link.trace}`,
    `delay=${link.rttMs / 2}`,
    `loss=${link.lossShare}`, `queue=${Math.max(262_144, Math.round(product))}`,
    ...(link.burstPackets === undefined ? [] : [`burst=${link.burstPackets}`]),
  ];
}

/** Arguments of the emulator. Pure. */
export function wanArguments(lab: Pick<Lab, 'host'>, link: WanLink): string[] {
  const [a, b] = [lab.host(1), lab.host(2)];
  return [
    `ns_a=${a.namespace}`, `ns_b=${b.namespace}`, `dev=${wanDevice}`,
    `ip_a=${a.migrationAddress}`, `ip_b=${b.migrationAddress}`, ...shapeArguments(link),
    `seed=${link.seed}`, 'rt=10', 'slack=250',
  ];
}

/** How long the emulator may take to print its counters: its main loop does nothing but packets. */
const countersMsMax = 2_000;

/** The emulator's counters since its start, asked for now. Failure: internal when it is gone. */
export async function readWanCounters(emulator: LabProcess): Promise<WanCounters> {
  const lines = (): string[] => emulator.log().split('\n').filter((line) => line.endsWith('}'));
  const before = lines().length;
  emulator.signal('SIGUSR1');
  const line = await pollUntil(() => lines()[before], { timeoutMs: countersMsMax, intervalMs: 5 });
  if (line !== null) return wanCounters.parse(JSON.parse(line));
  throw new CodedError('internal', `the link emulator is silent: ${emulator.log(400)}`);
}

/** Starts one emulator; it ends with the lab. Failure: input/invalid when it was never built. */
export async function startEmulator(
  lab: Lab, name: string, settings: readonly string[],
): Promise<LabProcess> {
  requireBuilt(program);
  const emulator = await lab.start({
    name, namespace: null, ready: 'none', command: [program, ...settings],
  });
  const isReady = (): boolean => emulator.log().includes('ready');
  await pollUntil(() => isReady() || !emulator.isRunning(), { timeoutMs: 5_000, intervalMs: 20 });
  if (isReady()) return emulator;
  throw new CodedError('internal', `the link emulator did not start: ${emulator.log(400)}`);
}

const changeFile = (lab: Lab): string => join(lab.directories.runtime, 'wan-change');

/** Puts the emulator between the migration interfaces of host 1 and host 2. */
export async function startWan(lab: Lab, link: WanLink): Promise<LabProcess> {
  for (const host of [lab.host(1), lab.host(2)]) {
    await runCommand(['ip', '-n', host.namespace, 'addr', 'flush', 'dev', host.migrationInterface]);
  }
  return await startEmulator(lab, 'wan', [...wanArguments(lab, link), `change=${changeFile(lab)}`]);
}

/** The link of `startWan` is like this from now on; packets on their way keep their times. */
export function changeWan(lab: Lab, shape: WanShape): void {
  // The emulator may still be reading the last change.
  writeFileSync(`${changeFile(lab)}.next`, shapeArguments(shape).join(' '));
  renameSync(`${changeFile(lab)}.next`, changeFile(lab));
  lab.started('wan').signal('SIGHUP');
}
