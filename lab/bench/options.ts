/**
 * The benchmark's options: reads their values, each throwing commander's error with what it wants,
 * and adds those that several commands share.
 */
import { join } from 'node:path';
import { InvalidArgumentError } from 'commander';
import type { Command } from 'commander';
import { parseBytes, parseDurationMs, parseRate } from '../../contracts/units.ts';
import { cacheDirectory } from '../../lib/installation.ts';

function asOption(parse: () => number): number {
  try {
    return parse();
  } catch (error) {
    throw new InvalidArgumentError((error as Error).message);
  }
}

/** "200MB", "1GiB". */
export const size = (text: string): number => asOption(() => parseBytes(text));

/** A whole number from 1 to `max`. */
export const countUpTo = (max: number) => (text: string): number => {
  const value = Number(text);
  if (!Number.isInteger(value) || value < 1 || value > max) {
    throw new InvalidArgumentError(`a whole number from 1 to ${max}`);
  }
  return value;
};

export const count = countUpTo(1_000);

/**
 * "125MB/s", "100Mbit", "max". No limit is infinity, because 0 is an idle guest and commander turns
 * null into ''.
 */
export function rate(text: string): number {
  if (/^(max|none|unlimited)$/i.test(text.trim())) return Infinity;
  // Unlike the product's commands, lab programs read "Mb" as bytes, and scripts rely on that.
  const inBytes = text.replace(/(?<=[KMGT])b(?=\s*(\/s)?$)/, 'B');
  if (inBytes !== text) console.warn(`${text} is read as ${inBytes}; for bits write "bit"`);
  return asOption(() => parseRate(inBytes));
}

/** Infinity and absent are null: no limit. */
export const finiteOrNull = (value: number | undefined): number | null =>
  value === undefined || value === Infinity ? null : value;

/** "20ms", "1.5s" or "20". Fractions of a millisecond are kept: round trips can be that short. */
export function milliseconds(text: string): number {
  const value = Number(text.replace(/ms$/, ''));
  return Number.isFinite(value) && value >= 0 ? value : asOption(() => parseDurationMs(text, 'ms'));
}

/** A duration in units of `unitMs`, which is also the unit of a bare number. */
function duration(text: string, unitMs: number): number {
  const value = Number.isNaN(Number(text))
    ? asOption(() => parseDurationMs(text, 's')) / unitMs : Number(text);
  if (value > 0 && Number.isFinite(value)) return value;
  throw new InvalidArgumentError('a duration above 0, like 35s or 10min');
}

/** "35s", "2min" or "35", in whole seconds. */
export function seconds(text: string): number {
  const value = duration(text, 1_000);
  if (Number.isSafeInteger(value)) return value;
  throw new InvalidArgumentError('a whole number of seconds, like 35s or 2min');
}

/** "90s", "2h" or "10", in minutes. */
export const minutes = (text: string): number => duration(text, 60_000);

/** "0.1%" or "0.001". */
export function share(text: string): number {
  const value = text.endsWith('%') ? Number(text.slice(0, -1)) / 100 : Number(text);
  if (!(value >= 0 && value < 1)) throw new InvalidArgumentError('a share like 0.1% or 0.001');
  return value;
}

/** One of a few words. */
export const oneOf = <T extends string | number>(allowed: readonly T[]) => (text: string): T => {
  const found = allowed.find((value) => String(value) === text);
  if (found === undefined) throw new InvalidArgumentError(`one of ${allowed.join(', ')}`);
  return found;
};

/** Several of them, with commas between. */
export const listOf = <T>(each: (text: string) => T) => (text: string): T[] =>
  text.split(',').map(each);

/** The same, or "none". */
export const listOrNone = <T>(each: (text: string) => T) => (text: string): T[] =>
  (text === 'none' ? [] : listOf(each)(text));

/** What every benchmark of whole moves takes: which QEMU and guest, and where its lines go. */
export const withSurroundings = (command: Command): Command => command
  .option('--qemu <file>', 'description of the QEMU to use',
    join(cacheDirectory, 'qemu-10/qemu.json'))
  .option('--guest <file>', 'description of the guest image',
    join(cacheDirectory, 'guest/guest.json'))
  .option('--json', 'one JSON line a run, the last line sums up', false)
  .option('--out <file>', 'add the JSON lines to this file');
