/** Where Temporal fires a cron line differently from Debian's cron. Pure. */
import type { CalendarSpecDescription as Calendar, Range } from '@temporalio/client';

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
const weekMs = 7 * 24 * hourMs;
const months = ['JAN', 'FEB', 'MAR', 'APR', 'MAY', 'JUN', 'JUL', 'AUG', 'SEP', 'OCT', 'NOV', 'DEC'];
const weekdays = ['SUN', 'MON', 'TUE', 'WED', 'THU', 'FRI', 'SAT'];

function includes(
  ranges: readonly Range<number | string>[], value: number, names: readonly string[] = [],
): boolean {
  const numberOf = (one: number | string): number =>
    (typeof one === 'number' ? one : names.indexOf(one.slice(0, 3)));
  return ranges.some(({ start, end, step }) => value === numberOf(start) || (
    value > numberOf(start) && value <= numberOf(end) && (value - numberOf(start)) % step === 0));
}

/** `local` holds a local time as if it were UTC. */
const firesAt = ({ minute, hour, dayOfMonth, month, dayOfWeek }: Calendar, local: Date): boolean =>
  includes(minute, local.getUTCMinutes()) && includes(hour, local.getUTCHours())
  && includes(dayOfMonth, local.getUTCDate()) && includes(month, local.getUTCMonth(), months)
  && includes(dayOfWeek, local.getUTCDay(), weekdays);

/** At the instant `atMs`, the clock goes from one local time to another. */
type ClockChange = Readonly<Record<'atMs' | 'fromMs' | 'toMs', number>>;

/** Those of the next year. */
function* clockChanges(timeZone: string, nowMs: number): Generator<ClockChange> {
  const format = new Intl.DateTimeFormat('en', { timeZone, timeZoneName: 'longOffset' });
  const offsetAt = (ms: number): number =>
    -Date.parse(`1970-01-01T00:00${format.format(ms).split('GMT')[1] || 'Z'}`);
  for (let weekAtMs = nowMs; weekAtMs < nowMs + 53 * weekMs; weekAtMs += weekMs) {
    let [before, after] = [weekAtMs, weekAtMs + weekMs];
    if (offsetAt(before) === offsetAt(after)) continue;
    while (after - before > 1) {
      const middle = Math.floor((before + after) / 2);
      if (offsetAt(middle) === offsetAt(before)) before = middle;
      else after = middle;
    }
    yield { atMs: after, fromMs: after + offsetAt(before), toMs: after + offsetAt(after) };
  }
}

/** The first firing between two local times, as text. */
function firingIn(calendar: Calendar, fromMs: number, toMs: number): string | null {
  for (let ms = fromMs; ms < toMs; ms += minuteMs) {
    const local = new Date(ms);
    if (firesAt(calendar, local)) return local.toISOString().replace(/(.*)T(.{5}).*/, '$2 on $1');
  }
  return null;
}

function effectOf(calendar: Calendar, { atMs, fromMs, toMs }: ClockChange): string | null {
  const skipped = firingIn(calendar, fromMs, toMs);
  if (skipped !== null) return `skips ${skipped}, so it will not fire then`;
  const repeated = firingIn(calendar, toMs, fromMs);
  if (repeated !== null) return `repeats ${repeated}, so it may fire twice`;
  // Unless the zone is west of UTC, Temporal takes the hour before for the repeated one.
  const before = toMs < fromMs && toMs >= atMs ? firingIn(calendar, toMs - hourMs, toMs) : null;
  return before && `repeats the hour after ${before}, so it may fire twice`;
}

/** `calendar` is Temporal's reading of the line. */
export function cronWarnings(
  { cron, timeZone }: { readonly cron: string; readonly timeZone: string }, calendar: Calendar,
  nowMs: number,
): string[] {
  const [, hour, day = '*', , weekday = '*'] = cron.split(/\s+/);
  const isHourly = hour === '*' || cron === '@hourly';
  return [
    .../^[*?]/.test(day) || /^[*?]/.test(weekday) ? [] : [`it fires only on days that match both ${
      day} and ${weekday}; cron fires on either, for which you need two schedules`],
    ...isHourly ? []
      : [...clockChanges(timeZone, nowMs)].flatMap((change) => effectOf(calendar, change) ?? [])
        .map((effect) => `daylight saving ${effect}, unlike cron; choose another hour, or UTC`),
  ];
}
