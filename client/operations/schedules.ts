/** Schedules. Only admins change them, because a firing does not pass the policy. */
import { isDeepStrictEqual } from 'node:util';
import * as resources from '../../contracts/api/resources.ts';
import { defaultEvacuationPolicy } from '../../contracts/evacuation.ts';
import { CodedError } from '../../contracts/failures.ts';
import { isHostName } from '../../contracts/identity.ts';
import { nameField } from '../../contracts/input/fields.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import { labelText } from '../../contracts/placement/rules.ts';
import { findPair } from '../../lib/repository/copy/pair.ts';
import type { ClientContext } from '../context.ts';
import { listOperation, operation } from '../definition.ts';
import { copyFields } from '../input/copy.ts';
import { evacuationFields, evacuationPolicyOf } from '../input/evacuation.ts';
import { experimentField } from '../input/experiment.ts';
import { pickFields, required, type Values } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { migrationFields, moveOf, policyOf } from '../input/migration.ts';
import { rebalanceFields, rebalanceSettingsOf } from '../input/rebalance.ts';
import { checkRollout, rolloutFields } from '../input/rollout.ts';
import { scheduleFields, scheduleOf } from '../input/schedule.ts';
import { requireKnown, type Names } from '../ledger/known-names.ts';
import { findImpossibleCheck, readDrillPlan } from '../recovery/plans/drill-plan.ts';
import { delayUnknownRetention } from '../recovery/retention-changes.ts';
import type { ScheduledAction, ShortInput } from '../scheduled-actions.ts';
import { TemporalSchedules, type Schedule } from '../temporal/schedules.ts';
import { readEntry } from '../vms.ts';

const schedulesIn = async ({ backend }: ClientContext): Promise<TemporalSchedules> =>
  new TemporalSchedules(await backend.temporal(), (await backend.config()).temporal.uiUrl);

/** Applies a change in Temporal, and then to the schedule's record. */
async function change(
  context: ClientContext, apply: (schedules: TemporalSchedules) => Promise<Schedule>,
  ifMissing: 'keep' | 'remove' = 'keep',
): Promise<Schedule> {
  const schedule = await apply(await schedulesIn(context));
  const { backend } = context;
  // It loads Temporal's protocol definitions, which would slow the start of every command.
  const { ScheduleRecords } = await import('../temporal/schedule-records.ts');
  try {
    await new ScheduleRecords(await backend.temporal(), await backend.ledger())
      .sync(schedule.name, ifMissing);
  } catch {
    // The change has taken effect. The control worker records it, or logs why it cannot.
  }
  return schedule;
}

/** `{ [key]: fields }` with the fields that differ from their defaults, or nothing. */
function changes(key: string, values: object, defaults: object): ShortInput {
  const changed = Object.entries(values).filter(([name, value]) =>
    !isDeepStrictEqual(value, (defaults as ShortInput)[name]));
  return changed.length === 0 ? {} : { [key]: Object.fromEntries(changed) };
}

interface Work extends Names {
  readonly action: ScheduledAction;
  /** Follows the action in the schedule's default name. */
  readonly subject: string;
  readonly input: ShortInput;
  /** The one VM that it acts on. */
  readonly vm?: string;
}

async function create(
  context: ClientContext, timing: Values<typeof scheduleFields>,
  { action, subject, input, vm, ...names }: Work,
): Promise<Schedule> {
  const schedule = scheduleOf(context, timing, `${action}-${subject.replace(/[=+]/g, '-')}`);
  const entry = vm === undefined ? undefined : await readEntry(context, vm);
  await requireKnown(context, names);
  const madeFor = entry && { vm: entry.vm, createdAtMs: entry.createdAtMs ?? 0 };
  const made = await change(context, (all) => all.create({ ...schedule, action, input, madeFor }));
  const warnings = [...made.warnings ?? []];
  // No refusal, because a script may protect the VM next.
  if (action === 'backup' && entry?.protection === undefined) {
    warnings.push(`${vm} is not protected, so every firing will fail; run \`novacron protect ${
      vm} --to REPOSITORY --rpo none\``);
  }
  const lacksZone = timing.cron !== undefined && timing.timeZone === undefined;
  if (lacksZone && made.nextAtMs.some((ms) => new Date(ms).getTimezoneOffset() !== 0)) {
    warnings.push(`it fires by UTC; for local time, as in cron, give ${
      context.optionName('timeZone')}`);
  }
  return { ...made, warnings };
}

const changing = { access: 'administer', resource: 'cluster', output: resources.schedule } as const;

export const scheduleMigration = operation({
  route: 'POST /v1/scheduled/migrate', command: 'schedule create migrate <vm>',
  summary: 'Schedule a live migration; a VM that is already on the target is a success',
  ...changing, resource: 'named-vm',
  input: { vm: required(kinds.vmName()), ...scheduleFields, ...migrationFields },
  perform: (context, { vm, ...given }) => {
    const { policy, ...move } = moveOf(context, given);
    return create(context, given, {
      action: 'migrate', subject: vm,
      input: { vm, ...move, ...changes('policy', policy, defaultPolicy) },
      vm, hosts: move.far === undefined && isHostName(move.target) ? [move.target] : [],
    });
  },
});

export const scheduleEvacuation = operation({
  route: 'POST /v1/scheduled/evacuate', command: 'schedule create evacuate <host>',
  summary: 'Schedule the evacuation of a host', ...changing,
  input: {
    host: required(kinds.host()), cordon: kinds.toggle('cordon the host first, as a drain does'),
    ...scheduleFields, ...evacuationFields,
  },
  perform: (context, { host, cordon = false, ...given }) => {
    const { move, ...policy } = evacuationPolicyOf(given, cordon);
    const all = { ...policy, ...changes('move', move, defaultPolicy) };
    return create(context, given, {
      action: 'evacuate', subject: host,
      input: { host, ...changes('policy', all, defaultEvacuationPolicy) },
      vms: policy.first, hosts: [host, ...policy.targets ?? []],
    });
  },
});

export const scheduleRebalance = operation({
  route: 'POST /v1/scheduled/rebalance', command: 'schedule create rebalance',
  summary: 'Schedule a rebalancing', ...changing, input: { ...scheduleFields, ...rebalanceFields },
  perform: (context, given) => create(context, given, {
    action: 'rebalance', subject: 'vms',
    input: { ...rebalanceSettingsOf(given), ...changes('move', policyOf(given), defaultPolicy) },
  }),
});

export const scheduleBackup = operation({
  route: 'POST /v1/scheduled/backup', command: 'schedule create backup <vm>',
  summary: 'Schedule a recovery point of a protected VM', ...changing, resource: 'named-vm',
  input: { vm: required(kinds.vmName()), ...scheduleFields },
  perform: (context, { vm, ...timing }) =>
    create(context, timing, { action: 'backup', subject: vm, input: { vm }, vm }),
});

export const scheduleBackups = operation({
  route: 'POST /v1/scheduled/backups', command: 'schedule create backups <label>',
  summary: 'Schedule a recovery point of every VM that has a label at the time', ...changing,
  input: {
    label: required(kinds.checked(labelText, { argument: 'label', help: 'KEY=VALUE' })),
    ...scheduleFields,
  },
  perform: (context, { label, ...timing }) => create(context, timing,
    { action: 'backups', subject: label.replaceAll(':', '-').slice(0, 90), input: { label } }),
});

export const scheduleMaintenance = operation({
  route: 'POST /v1/scheduled/maintain', command: 'schedule create maintain <repository>',
  summary: 'Schedule the merging and deleting of a repository\'s points', ...changing,
  input: { repository: required(kinds.checked(nameField(30, 'offsite'))), ...scheduleFields },
  perform: async (context, { repository, ...timing }) => {
    // A schedule can be created from a machine that cannot use the store.
    await delayUnknownRetention(context, repository).catch((error: unknown) => {
      if (!(error instanceof CodedError)) throw error;
    });
    return create(context, timing, {
      action: 'maintain', subject: repository, input: { repository }, repositories: [repository],
    });
  },
});

export const scheduleCopy = operation({
  route: 'POST /v1/scheduled/copy', command: 'schedule create copy <from> <to>',
  summary: 'Schedule the copying of a repository\'s new points to another one', ...changing,
  input: { ...copyFields, ...scheduleFields },
  perform: async (context, { from, to, ...timing }) => {
    const input = { from, to };
    await findPair(await context.backend.ledger(), input);
    return create(context, timing, { action: 'copy', subject: `${from}-${to}`, input });
  },
});

export const scheduleRollout = operation({
  route: 'POST /v1/scheduled/rollout', command: 'schedule create rollout <change>',
  summary: 'Schedule a rollout', ...changing, input: { ...scheduleFields, ...rolloutFields },
  perform: (context, given) => {
    const input = pickFields(rolloutFields, given);
    return create(context, given,
      { action: 'rollout', subject: input.change, input, hosts: checkRollout(context, input) });
  },
});

export const scheduleDrill = operation({
  route: 'POST /v1/scheduled/drill', command: 'schedule create drill <plan>',
  summary: 'Schedule a drill; the schedule keeps a copy of the plan as it is now',
  ...changing, resource: 'plan', input: { plan: kinds.plan, ...scheduleFields },
  // The VMs may belong to another site, whose ledger this one does not know.
  perform: async (context, { plan, ...timing }) => {
    const obstacle = await findImpossibleCheck(context, readDrillPlan(plan));
    const made = await create(context, timing, {
      action: 'drill', subject: plan.name, hosts: plan.host ? [plan.host] : [], input: { plan },
    });
    // No refusal, because a script may change the VM next.
    return obstacle === null ? made
      : { ...made, warnings: [...made.warnings ?? [], `every firing will fail, as ${obstacle}`] };
  },
});

export const scheduleExperiment = operation({
  route: 'POST /v1/scheduled/experiment', command: 'schedule create experiment <file:experiment>',
  summary: 'Schedule an experiment; the schedule keeps a copy of the file as it is now',
  ...changing, input: { experiment: experimentField, ...scheduleFields },
  perform: (context, { experiment, ...timing }) => create(context, timing,
    { action: 'experiment', subject: experiment.name, input: { experiment } }),
});

export const scheduleCheck = operation({
  route: 'POST /v1/scheduled/check', command: 'schedule create check',
  summary: 'Schedule a probe VM\'s boot and migration on every open host',
  ...changing, input: scheduleFields,
  perform: (context, timing) =>
    create(context, timing, { action: 'check', subject: 'hosts', input: {} }),
});

export const listSchedules = listOperation({
  route: 'GET /v1/schedules', command: 'schedule list', access: 'read', resource: 'cluster',
  summary: 'List schedules with their next and latest firing',
  perform: async (context) => (await schedulesIn(context)).list(),
  present: (schedules) => schedules.map(({ input: _input, ...schedule }) => schedule),
  item: resources.schedule, key: ({ name }) => name,
});

export const getSchedule = operation({
  route: 'GET /v1/schedules/{name}', command: 'schedule show <name>', ...changing, access: 'read',
  summary: 'Show a schedule and its recent firings',
  perform: async (context, { name }) => (await schedulesIn(context)).get(name),
});

export const pauseSchedule = operation({
  route: 'POST /v1/schedules/{name}/pause', command: 'schedule pause <name>', ...changing,
  summary: 'Stop firing; a running firing continues',
  perform: (context, { name }) => change(context, (all) => all.setPaused(name, true)),
});

export const resumeSchedule = operation({
  route: 'POST /v1/schedules/{name}/resume', command: 'schedule resume <name>', ...changing,
  summary: 'Fire again, without making up for the pause',
  perform: (context, { name }) => change(context, (all) => all.setPaused(name, false)),
});

export const triggerSchedule = operation({
  route: 'POST /v1/schedules/{name}/trigger', command: 'schedule trigger <name>', ...changing,
  summary: 'Fire a schedule now, even if it is paused', output: resources.firing,
  perform: async (context, { name }) => (await schedulesIn(context)).trigger(name),
});

export const deleteSchedule = operation({
  route: 'DELETE /v1/schedules/{name}', command: 'schedule delete <name>', ...changing,
  summary: 'Delete a schedule; a running firing continues',
  perform: (context, { name }) => change(context, (all) => all.delete(name), 'remove'),
});
