/** The migration link as a benchmark wants it: its options, and how they are obeyed. */
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { CodedError } from '../../../contracts/failures.ts';
import type { Lab } from '../../lab.ts';
import { limitFlows, limitRate, withoutBbr } from '../../network/network.ts';
import { requireHonestRate } from '../../network/wan-trust.ts';
import { startWan, wanDevice } from '../../network/wan.ts';
import { LinkWatch } from './watch.ts';
import { finiteOrNull, milliseconds, rate, share } from '../options.ts';

/** Absent: as it is. */
export interface LinkFlags {
  /** Bytes a second. */
  readonly rate?: number;
  /** The same, of each connection. */
  readonly flowRate?: number;
  /** Round trip, ms. */
  readonly rtt?: number;
  /** Share of packets lost. */
  readonly loss?: number;
  /** File that says what the link carries from millisecond to millisecond; instead of `rate`. */
  readonly trace?: string;
  /** False: as if both hosts' kernels had none. */
  readonly bbr?: boolean;
}

const isEmulated = ({ rtt, loss, trace }: LinkFlags): boolean =>
  rtt !== undefined || loss !== undefined || trace !== undefined;

const packetBytes = 1504;

/**
 * Bytes a second on average of a trace as mahimahi has them: a line for each packet, with the
 * millisecond in which it may leave; the last one is the period. Failure: input/invalid. Pure.
 */
export function rateOfTrace(text: string): number {
  const moments = text.split('\n').filter((line) => line !== '').map(Number);
  const periodMs = moments.at(-1) ?? 0;
  const isTrace = periodMs > 0 && moments.every((moment, index) =>
    Number.isInteger(moment) && moment >= (moments[index - 1] ?? 0));
  if (isTrace) return moments.length * packetBytes * 1000 / periodMs;
  throw new CodedError('input/invalid',
    '--trace: a line for each packet of 1504 bytes, with its millisecond, ascending');
}

/** What the link carries, bytes a second; null: no limit. */
export function rateOf({ rate: limit, trace }: LinkFlags): number | null {
  if (trace === undefined) return finiteOrNull(limit);
  if (limit !== undefined) throw new CodedError('input/invalid', 'either --rate or --trace');
  try {
    return rateOfTrace(readFileSync(trace, 'utf8'));
  } catch (error) {
    if (error instanceof CodedError) throw error;
    throw new CodedError('input/invalid', `--trace ${trace}: ${(error as Error).message}`);
  }
}

/** Adds the options; a link that can't be emulated honestly is refused before the lab is up. */
export const withLink = (command: Command): Command => command
  .option('--rate <rate>', 'limit of the migration link, e.g. 125MB/s', rate)
  .option('--flow-rate <rate>', 'limit of each connection on it, beside --rate', rate)
  .option('--rtt <ms>', 'its round trip (packet-level emulator, --rate ≤ 62.5MB/s)', milliseconds)
  .option('--loss <share>', 'packets lost on it, e.g. 0.1% (same emulator)', share)
  .option('--trace <file>', 'what it carries over time, instead of --rate: mahimahi\'s format')
  .option('--no-bbr', 'as if the kernels had none: CUBIC for every connection on it')
  .hook('preAction', (asked) => {
    const flags = asked.opts<LinkFlags>();
    if (flags.flowRate !== undefined && (isEmulated(flags) || rateOf(flags) === null)) {
      throw new CodedError('input/invalid',
        '--flow-rate needs --rate, and does not go with --rtt, --loss or --trace');
    }
    if (isEmulated(flags)) requireHonestRate(rateOf(flags));
  });

/** Makes the link as slow as asked for; answers how an emulated one is watched. */
export async function shapeLink(lab: Lab, flags: LinkFlags): Promise<LinkWatch | null> {
  const limit = rateOf(flags);
  const each = finiteOrNull(flags.flowRate);
  const hosts = [lab.host(1), lab.host(2)];
  const emulator = !isEmulated(flags) ? null : await startWan(lab, {
    rateBytesPerSecond: limit, rttMs: flags.rtt ?? 0, lossShare: flags.loss ?? 0, seed: 1,
    ...(flags.trace === undefined ? {} : { trace: resolve(flags.trace) }),
  });
  for (const host of hosts) {
    if (emulator === null && limit !== null) {
      await (each === null ? limitRate(host, limit) : limitFlows(host, { each, all: limit }));
    }
    if (flags.bbr === false) {
      await withoutBbr(host, emulator === null ? host.migrationInterface : wanDevice);
    }
  }
  return emulator === null ? null : new LinkWatch(emulator);
}
