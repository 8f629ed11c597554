/** The fields that say when a schedule fires. */
import * as json from '../../contracts/api/requests.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { ClientContext, OptionName } from '../context.ts';
import { durationText, invalid, readDurationMs, type Duration } from '../parse.ts';
import type { NewSchedule } from '../temporal/schedules.ts';
import { field, withDefault, type Values } from './field.ts';
import * as kinds from './kinds.ts';

const yearMs = 366 * 86_400_000;
/** Temporal's shortest catch-up window. */
const catchUpMsMin = 10_000;

export const scheduleFields = {
  name: kinds.text('name', 'name of the schedule; default: such as migrate-VM or evacuate-HOST'),
  cron: kinds.text('expression', 'when to fire: five cron fields, e.g. "0 2 * * SAT", or @daily'),
  timeZone: kinds.text('zone', 'time zone of the cron fields, e.g. Europe/Berlin; default: UTC'),
  every: kinds.passed<Duration>(json.duration,
    { argument: 'time', help: 'fire at this interval instead, counted from 1970 in UTC, e.g. 6h' }),
  catchUp: withDefault(field(json.duration,
    (value: Duration, option) => readSeconds(value, option, catchUpMsMin),
    { argument: 'time', help: 'make up a firing that Temporal missed only this long' }), '60s'),
  paused: kinds.toggle('create it paused'),
  update: kinds.toggle('if the schedule exists, replace its settings and keep its firings'),
};

function readName(text: string): string {
  if (/^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$/.test(text) && !text.startsWith('novacron-')) return text;
  throw invalid(text, "a schedule name is 1 to 100 of A-Z a-z 0-9 '.' '_' '-', "
    + 'and names that start with "novacron-" are reserved');
}

function readSeconds(value: Duration, option: string, minMs: number): number {
  const text = durationText(value);
  const ms = readDurationMs({ text, option, bareUnit: 's' });
  if (ms >= minMs && ms <= yearMs && ms % 1_000 === 0) return ms;
  throw invalid(text, `${option} takes whole seconds from ${minMs / 1_000}s to a year, e.g. 6h`);
}

/** Returns the canonical spelling, because Temporal's lookup is case-sensitive. */
function readTimeZone(timeZone: string, option: string): string {
  try {
    const known = new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone;
    return known.toLowerCase() === timeZone.toLowerCase() ? known : timeZone;
  } catch {
    throw invalid(timeZone, `${option} takes an IANA time zone, e.g. Europe/Berlin`);
  }
}

function readWhen(
  { cron, timeZone, every }: Values<typeof scheduleFields>, name: OptionName,
): NewSchedule['when'] {
  if (cron !== undefined && every === undefined) {
    // Temporal would read a sixth field as the year, where other tools read seconds first.
    if (cron.length > 200 || !/^(@[a-z]+|([\w*/,?-]+\s+){4}[\w*/,?-]+)$/.test(cron.trim())) {
      throw invalid(cron, `${name('cron')} takes five fields (minute, hour, day of month, month, `
        + 'day of week) such as "0 2 * * SAT", or @hourly, @daily, @weekly, @monthly');
    }
    return { cron: cron.trim(), timeZone: readTimeZone(timeZone ?? 'UTC', name('timeZone')) };
  }
  if (every !== undefined && cron === undefined && timeZone === undefined) {
    return { everyMs: readSeconds(every, name('every'), 1_000) };
  }
  throw new CodedError('input/invalid', `write either ${name('cron')} "0 2 * * *" (with `
    + `${name('timeZone')} unless it is UTC) or ${name('every')} 6h`);
}

export const scheduleOf = (
  { optionName }: ClientContext, given: Values<typeof scheduleFields>, defaultName: string,
): Omit<NewSchedule, 'action' | 'input'> => ({
  name: readName(given.name ?? defaultName), when: readWhen(given, optionName),
  catchUpMs: given.catchUp, paused: given.paused === true, update: given.update === true,
});
