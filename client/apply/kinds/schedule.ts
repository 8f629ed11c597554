/** `kind: Schedule`. Its `action` chooses the operation whose fields it has. */
import { isDeepStrictEqual } from 'node:util';
import type { ScheduleDescription } from '@temporalio/client';
import { z } from 'zod';
import { mapLimited } from '../../../lib/map-limited.ts';
import type { Definition } from '../../definition.ts';
import { pickFields, readFields } from '../../input/field.ts';
import { moveOf } from '../../input/migration.ts';
import { checkRollout, rolloutFields } from '../../input/rollout.ts';
import { scheduleFields, scheduleOf } from '../../input/schedule.ts';
import { readRecords } from '../../ledger/records.ts';
import * as operations from '../../operations/schedules.ts';
import { intervalText } from '../../parse.ts';
import { actionOfWorkflow, type ScheduledAction } from '../../scheduled-actions.ts';
import { TemporalSchedules } from '../../temporal/schedules.ts';
import type { Cluster } from '../cluster.ts';
import {
  anyField, bodyOf, checkedBy, defineKind, documentOf, fieldDifferences, held, readerContext,
  replacing, shapeOf, type Found, type OperationId,
} from '../kind.ts';
import { without, withTimeUnits, type Group } from '../values.ts';
import { fieldsOfInput } from './schedule-fields.ts';

const makers = Object.entries<Definition>(operations).flatMap(([id, { route, fields }]) => {
  const action = /^POST \/v1\/scheduled\/(\w+)$/.exec(route)?.[1] as ScheduledAction | undefined;
  return action === undefined ? [] : { action, fields, operation: id as OperationId };
});

const [first, ...others] = makers.map(({ action, fields }) => documentOf('Schedule', z.string(),
  { action: z.literal(action), ...shapeOf(fields, 'name', 'update') },
).superRefine(checkedBy((value) => {
  const values = readFields(readerContext, fields, pickFields(fields, value)) as never;
  scheduleOf(readerContext, values, '');
  if (action === 'migrate') moveOf(readerContext, values);
  if (action === 'rollout') checkRollout(readerContext, pickFields(rolloutFields, values));
})));
const schema = z.discriminatedUnion('action', [first!, ...others]);

/** In the spelling that Temporal returns. */
function timesOf(value: object): Group {
  const given = readFields(readerContext, scheduleFields, pickFields(scheduleFields, value));
  const { when } = scheduleOf(readerContext, given, '');
  if ('everyMs' in when) return { every: intervalText(when.everyMs) };
  return given.timeZone === undefined ? { cron: when.cron } : when;
}

const defaultsOf = (action: ScheduledAction): Group =>
  ({ timeZone: 'UTC', catchUp: '1min', paused: false, ...fieldsOfInput(action, {}) });

function foundOf({ action: start, spec, state, policies }: ScheduleDescription): Found | null {
  const action = actionOfWorkflow(start.workflowType);
  if (action === undefined) return null;
  const { calendars = [], intervals = [], timezone } = spec;
  const defaults = defaultsOf(action);
  // Temporal's own tools can give a schedule several times, or a calendar without its cron text.
  const all = {
    action, cron: calendars.map(({ comment }) => comment || 'calendar').join('; ') || undefined,
    every: intervals.map(({ every }) => intervalText(every)).join('; ') || undefined,
    timeZone: timezone || 'UTC', catchUp: intervalText(policies.catchupWindow),
    paused: state.paused, ...fieldsOfInput(action, { ...start.args?.[0] as Group }),
  };
  return { fields: Object.fromEntries(
    Object.entries(all).filter(([key, value]) => !isDeepStrictEqual(value, defaults[key]))) };
}

/** Temporal's list lags behind a new schedule, and the ledger behind one of another tool. */
async function allNames({ backend }: Cluster): Promise<string[]> {
  const { records } = await readRecords(await backend.ledger(), { of: 'schedule' });
  const names = new Set(records.map(({ name }) => name));
  for await (const one of (await backend.temporal()).schedule.list()) names.add(one.scheduleId);
  return [...names];
}

export const scheduleKind = defineKind({
  kind: 'Schedule', schema, rights: { read: 'getSchedule', write: 'deleteSchedule' },
  changedBy: {
    ...Object.fromEntries(makers.map(({ operation }) => [operation, anyField])),
    deleteSchedule: /^exists=/, pauseSchedule: /^paused=true/, resumeSchedule: /^paused=false/,
  },
  observe: async (cluster, names) => {
    const schedules = new TemporalSchedules(await cluster.backend.temporal(), null);
    const all = await mapLimited(names ?? await allNames(cluster), 8, async (name) => {
      const found = await schedules.describe(name).then((one) => one && foundOf(one));
      return found === null ? [] : [[name, found] as const];
    });
    return new Map(all.flat());
  },
  uses: (value) => ('vm' in value ? [`VM/${value.vm as string}`] : []),
  plan: ({ name, value }, found) => {
    const { action, fields, operation } = makers.find((one) => one.action === value.action)!;
    const wanted = { ...withTimeUnits(bodyOf(value)), ...timesOf(value) };
    const differences =
      fieldDifferences(fields, { ...defaultsOf(action), ...found?.fields }, wanted);
    if (found && differences.some(({ field }) => field === 'action' || field === 'vm')) {
      return held('blocked', 'a schedule keeps its action and VM; choose a new name', differences);
    }
    const kept = without({ ...found?.fields }, 'cron', 'every' in wanted ? 'timeZone' : 'every');
    const input = { ...pickFields(fields, { ...kept, ...wanted }), name, update: true };
    return replacing(found, differences, { operation, input });
  },
  remove: (name) => [{ operation: 'deleteSchedule', input: { name } }],
});
