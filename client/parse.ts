/** Parsers for the names and quantities that users pass to the client and the CLI. */
import { isCloudName, type CloudName } from '../contracts/cloud/places.ts';
import { CodedError } from '../contracts/failures.ts';
import { isHostName, isRequestId, isSiteName, isVmName } from '../contracts/identity.ts';
import type { HostName, RequestId, SiteName, VmName } from '../contracts/identity.ts';
import { parseEndpoint, type Endpoint } from '../contracts/input/fields.ts';
import { parseDurationMs, parseRate } from '../contracts/units.ts';
import type { ClientWorld } from './context.ts';

const quoted = (text: string): string => JSON.stringify(String(text).slice(0, 80));
export const invalid = (text: string, what: string): CodedError =>
  new CodedError('input/invalid', `${quoted(text)}: ${what}`);

/** Parses a VM name. */
export function readVmName(text: string): VmName {
  if (typeof text === 'string' && isVmName(text)) return text;
  throw invalid(text, "a VM name is 1 to 40 of a-z, 0-9 and '-', starting with a letter");
}

/** Parses a host name. */
export function readHostName(text: string): HostName {
  if (typeof text === 'string' && isHostName(text)) return text;
  throw invalid(text, "a host name is 1 to 30 of a-z, 0-9 and '-', starting with a letter");
}

/** Splits a comma-separated list. */
export const listOf = (text: string | undefined): string[] =>
  (text === undefined ? [] : text.split(',').map((word) => word.trim()));

/** Collects the values of a repeated flag. */
export const repeated = (text: string, earlier: readonly string[] = []): string[] =>
  [...earlier, text];

/** Parses a site name. */
export function readSiteName(text: string): SiteName {
  if (typeof text === 'string' && isSiteName(text)) return text;
  throw invalid(text, "a site name is 1 to 30 of a-z, 0-9 and '-', starting with a letter");
}

export function readCloudName(text: string): CloudName {
  if (typeof text === 'string' && isCloudName(text)) return text;
  throw invalid(text, 'a cloud is aws:REGION, azure:REGION or gcp:REGION, e.g. aws:eu-west-1');
}

export function readUsd(value: number | string, option: string): number {
  const amount = /^\$?(\d{1,9}(?:\.\d+)?)$/.exec(String(value))?.[1];
  if (amount !== undefined) return Number(amount);
  throw invalid(String(value), `${option} is an amount in US dollars, e.g. 25 or 0.50`);
}

/** Parses a request id, or generates one from the time. */
export function readRequestId(
  { text, world }: { readonly text: string | undefined; readonly world: ClientWorld },
): RequestId {
  const time = new Date(world.now()).toISOString().replace(/[-:]|\.\d+Z/g, '');
  const made = `${time}-${world.randomText()}`;
  const id = text ?? made;
  if (isRequestId(id)) return id;
  throw invalid(id, "a request id is 1 to 64 of A-Z a-z 0-9 '.' '_' '-', the first alphanumeric");
}

/** Turns the RangeError of a parser in contracts/units.ts into input/invalid. */
function parsedOption(option: string, parse: () => number): number {
  try {
    return parse();
  } catch (error) {
    throw new CodedError('input/invalid', `${option}: ${(error as Error).message}`, error);
  }
}

/** Parses a duration such as "500ms" or "1h30m", or a number of `bareUnit`, into milliseconds. */
export const readDurationMs = (
  { text, option, bareUnit }: {
    readonly text: string; readonly option: string; readonly bareUnit: 'ms' | 's';
  },
): number => parsedOption(option, () => parseDurationMs(text, bareUnit));

/** A duration in the largest unit that divides it, such as "90min". */
export function intervalText(ms: number): string {
  const units = [['d', 86_400_000], ['h', 3_600_000], ['min', 60_000], ['s', 1_000]] as const;
  const [unit, size] = units.find(([, size]) => ms % size === 0) ?? ['ms', 1];
  return `${ms / size}${unit}`;
}

/** Parses a rate such as "100MB/s", "1Gbit" or "none" into bytes per second. */
export const readBandwidth = (text: string): number =>
  parsedOption('bandwidth', () => parseRate(text));

/** A whole number within bounds. */
export function readCount(
  { text, option, min, max }: {
    readonly text: string; readonly option: string; readonly min: number; readonly max: number;
  },
): number {
  const value = /^\d{1,15}$/.test(text) ? Number(text) : Number.NaN;
  if (value >= min && value <= max) return value;
  throw invalid(text, `${option} takes a whole number from ${min} to ${max}`);
}

/** "198.18.0.2:7420" or "[::1]:7420". */
export function readEndpoint(
  { text, option }: { readonly text: string; readonly option: string },
): Endpoint {
  const endpoint = parseEndpoint(text);
  if (endpoint !== null) return endpoint;
  throw invalid(text, `${option} takes ADDRESS:PORT, e.g. 192.0.2.11:7420`);
}

/** Text such as "90s" or "10m", or a number of milliseconds. */
export type Duration = string | number;
/** Text such as "100MB/s" or "none", or a number of bytes per second (0: no limit). */
export type Rate = string | number;

/** A duration as the text that `readDurationMs` takes. */
export const durationText = (value: Duration): string =>
  (typeof value === 'number' ? `${value}ms` : value);

/** Turns an age or a time into ISO 8601, and leaves other names of a point as they are. */
export function readPoint(text: string, nowMs: number): string {
  const [, age] = /^(.+) ago$/.exec(text) ?? [];
  if (age === undefined) return text.replace(/^(\d{4}-\d\d-\d\d) /, '$1T').replace(/ UTC$/, 'Z');
  try {
    return new Date(nowMs - parseDurationMs(age, 's')).toISOString();
  } catch {
    throw invalid(text, 'write an age like "90s ago", "10min ago" or "2h ago"');
  }
}

/** For the CLI only: an API server does not know its caller's zone. Other text stays as it is. */
export function inLocalZone(text: string): string {
  const [, day, hour] = /^\d{4}-\d\d-(\d\d)[T ](\d\d)(?::\d\d){1,2}$/.exec(text) ?? [];
  const time = new Date(text.replace(' ', 'T'));
  const exists = time.getDate() === Number(day) && time.getHours() === Number(hour);
  return exists ? time.toISOString() : text;
}

/** An age or a time with its zone; null for any other text. */
export function parseTimeMs(text: string, nowMs: number): number | null {
  const time = readPoint(text, nowMs);
  return (time.includes('T') && /(Z|[+-][\d:]+)$/.test(time) && Date.parse(time)) || null;
}

/** Parses one of a fixed set of words. */
export function readChoice<T extends string>(
  { text, option, choices }: {
    readonly text: string; readonly option: string; readonly choices: readonly T[];
  },
): T {
  const choice = choices.find((one) => one === text);
  if (choice !== undefined) return choice;
  throw invalid(text, `${option} takes one of ${choices.join(', ')}`);
}

/** Refuses a misspelt option, which JavaScript callers would otherwise lose silently. */
export function refuseUnknownOptions(options: object, known: readonly string[]): void {
  const unknown = Object.keys(options).find((key) => !known.includes(key));
  if (unknown === undefined) return;
  throw invalid(unknown, `no such option; the options are ${known.join(', ')}`);
}
