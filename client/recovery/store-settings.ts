/** Reads and prints the options `--as-of`, `--lock` and `--bandwidth` of a repository. */
import { CodedError } from '../../contracts/failures.ts';
import type { BandwidthWindow, StoreSettings } from '../../contracts/recovery/store-settings.ts';
import { bytes, formatBytes, kib } from '../../contracts/units.ts';
import { intervalText, parseTimeMs, readBandwidth } from '../parse.ts';

const dayMs = 86_400_000;
const lockDaysMax = 3_650;
/** The slowest link that `novacron-replica` supports. */
const bytesPerSecondMin = 32 * kib;

export interface StoreOptions {
  readonly asOf?: string;
  readonly lock?: string;
  readonly bandwidth?: string;
  readonly retention?: string;
}

const invalid = (detail: string): CodedError => new CodedError('input/invalid', detail);

/** Whole days only: a lock cannot be shortened, so no unit is guessed. */
export function readLockDays(text: string): number {
  const days = Number(/^(\d+)d$/.exec(text)?.[1]);
  if (days >= 1 && days <= lockDaysMax) return days;
  throw invalid(`--lock takes 1d to ${lockDaysMax}d, such as 14d`);
}

function readWindow(text: string): BandwidthWindow {
  const [, from = '0:00', to = '0:00', rate = ''] = /^(?:([^-]*)-(.*)=)?(.*)$/s.exec(text) ?? [];
  const minuteOf = (time: string): number => {
    if (!/^(([01]?\d|2[0-3]):[0-5]\d|24:00)$/.test(time)) {
      throw invalid(`--bandwidth: ${JSON.stringify(time)} is not a time such as 08:00`);
    }
    return (60 * Number(time.slice(0, -3)) + Number(time.slice(-2))) % 1_440;
  };
  const bytesPerSecond = /^(none|unlimited)$/i.test(rate) ? null : readBandwidth(rate);
  if (bytesPerSecond !== null && bytesPerSecond < bytesPerSecondMin) {
    throw invalid(`--bandwidth: ${rate} is below 32KiB/s; write a rate such as 20Mbit, or none`);
  }
  return { fromMinute: minuteOf(from), toMinute: minuteOf(to), bytesPerSecond };
}

const isWholeDay = ({ fromMinute, toMinute }: BandwidthWindow): boolean => fromMinute === toMinute;

function readWindows(text: string): BandwidthWindow[] {
  const windows = text.split(',').map((one) => readWindow(one.trim()));
  if (windows.filter(isWholeDay).length > 1) {
    throw invalid('--bandwidth takes one rate without hours, as in 08:00-18:00=20Mbit,200Mbit');
  }
  return windows.sort((a, b) => Number(isWholeDay(a)) - Number(isWholeDay(b)));
}

function readAsOfMs(text: string, nowMs: number): number {
  const atMs = parseTimeMs(text, nowMs);
  if (atMs !== null && atMs <= nowMs) return atMs - atMs % 1_000;
  throw invalid('--as-of takes a past time with its zone, such as 2026-03-01T14:00Z');
}

/** An option that is left out keeps its value from `old`, and `none` removes it. */
export function readStoreSettings(
  url: string, options: StoreOptions, old: StoreSettings | undefined, nowMs: number,
): StoreSettings {
  const changed = <Value>(text: string | undefined, was: Value, read: (text: string) => Value) =>
    (text === undefined ? was : text === 'none' ? undefined : read(text));
  const asOfMs = changed(options.asOf, old?.asOfMs, (text) => readAsOfMs(text, nowMs));
  const lockMs = changed(options.lock, old?.lockMs, (text) => readLockDays(text) * dayMs);
  const bandwidth = changed(options.bandwidth, old?.bandwidth, readWindows);
  if (old !== undefined && asOfMs !== old.asOfMs) {
    throw invalid('VMs may use this repository as it is; choose a new name for each --as-of');
  }
  if (asOfMs !== undefined && (lockMs ?? bandwidth ?? options.retention) !== undefined) {
    throw invalid('with --as-of it is read-only, and takes no --lock, --bandwidth or --retention');
  }
  if (lockMs !== undefined && !url.startsWith('s3:')) {
    throw invalid('--lock needs an S3 bucket; give another store a retention policy of its own');
  }
  return {
    ...asOfMs !== undefined && { asOfMs }, ...lockMs !== undefined && { lockMs },
    ...bandwidth && { bandwidth },
  };
}

function windowText(window: BandwidthWindow): string {
  const { fromMinute, toMinute, bytesPerSecond } = window;
  const time = (minute: number): string => new Date(minute * 60_000).toISOString().slice(11, 16);
  const rate = bytesPerSecond === null ? 'no limit' : `${formatBytes(bytes(bytesPerSecond))}/s`;
  return isWholeDay(window) ? rate : `${rate} from ${time(fromMinute)} to ${time(toMinute)}`;
}

export const storeSettingsText = ({ asOfMs, lockMs, bandwidth }: StoreSettings): string[] => [
  ...asOfMs === undefined ? [] : [`read-only, as it was at ${new Date(asOfMs).toISOString()}`],
  ...lockMs === undefined ? [] : [`maintenance keeps the last ${intervalText(lockMs)} locked`],
  ...bandwidth ? [`uploads of each host: ${bandwidth.map(windowText).join(', else ')}`] : [],
];
