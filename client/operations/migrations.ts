/** Live migrations: start, estimate, list and control. */
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { MigrationId } from '../../contracts/identity.ts';
import { migrationSearchAttributes } from '../../contracts/migration.ts';
import type { MigrationStatus, SessionCommand } from '../../contracts/migration.ts';
import { anyHost } from '../../contracts/placement/advice.ts';
import { operatorName, type ClientContext } from '../context.ts';
import { listOperation, longOperation, operation } from '../definition.ts';
import { required } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { migrationFields, migrationLimits, moveOf } from '../input/migration.ts';
import { findMigration, migrationOf, settingCommands, steerMigration } from '../migrations.ts';
import type { Migration } from '../migrations.ts';
import { planMove } from '../placement/plan-move.ts';
import { attribute, migrationRows } from '../temporal/migration-list.ts';
import { migrationWorkflow } from '../temporal/migration.ts';

export const migrateVm = longOperation({
  route: 'POST /v1/vms/{vm}/migrate', command: 'migrate <vm>',
  summary: 'Live-migrate a VM to another host, or move it to or from a cloud',
  access: 'operate', resource: 'vm', inProjects: true,
  input: { ...migrationFields, request: kinds.request },
  workflow: migrationWorkflow, result: results.migrationOutcome,
  prepare: (context, { vm, request, ...move }) =>
    ({ version: 1, vm, request, ...moveOf(context, move) }),
  handle: async (context, { handle }, { vm, target }) => {
    const { runId, searchAttributes } = await handle.describe();
    const actual = attribute(searchAttributes, migrationSearchAttributes.target);
    // An explicit request id may already belong to a migration to another host.
    if (actual !== '' && actual !== target && target !== anyHost) {
      throw new CodedError('migration/open',
        `${handle.workflowId} is the request to migrate ${vm} to ${actual}, not to ${target}`);
    }
    return migrationOf(context, handle.workflowId as MigrationId, runId);
  },
});

export const planMigration = operation({
  route: 'POST /v1/vms/{vm}/plan', access: 'operate', resource: 'vm', readOnly: true,
  summary: 'Estimate a migration, and list what would be refused',
  input: { ...migrationFields, request: kinds.request },
  perform: (context, { vm, request, ...move }) =>
    planMove(context, { version: 1, vm, request, ...moveOf(context, move) }),
  present: ({ plan }) => plan, output: resources.details, result: results.migrationPlan,
});

export const listMigrations = listOperation({
  route: 'GET /v1/migrations', command: 'migration list', summary: 'List migrations, newest first',
  access: 'read', resource: 'projects', inProjects: true,
  input: {
    vm: kinds.vmName({ argument: 'vm', help: 'only of this VM' }),
    open: kinds.toggle('only running ones'), limit: kinds.limit(50, 1_000),
  },
  perform: async ({ backend }, { vm = null, open = false, limit }) =>
    migrationRows(await backend.temporal(), { vm, openOnly: open, countMax: limit }),
  item: resources.migrationRow, history: true,
  key: ({ migration, startedAtMs }) => `${migration} ${startedAtMs}`,
});

/** The API passes the handle that it has authorised, so that nothing is looked up twice. */
const named = required(kinds.passed<string | Migration>(null,
  { help: 'a workflow id, or a VM name for its running or latest migration' }));

const find = async (context: ClientContext, given: string | Migration): Promise<Migration> =>
  (typeof given === 'string' ? findMigration(context, given) : given);

const viewOf = async (migration: Migration) =>
  ({ migration: migration.id, workflowUrl: migration.url, ...await migration.progress() });

const ownMigration =
  { resource: 'migration', inProjects: true, output: resources.migration } as const;

export const getMigration = operation({
  route: 'GET /v1/migrations/{migration}', command: 'migration show <migration>',
  summary: 'Show the progress or the outcome of a migration', access: 'read', ...ownMigration,
  input: { migration: named },
  perform: (context, { migration }) => find(context, migration), present: viewOf,
});

export interface SteeredMigration {
  readonly migration: Migration;
  readonly done: readonly SessionCommand['kind'][];
  /** After the commands took effect. */
  readonly status: MigrationStatus;
}

async function steer(
  context: ClientContext, given: string | Migration, commands: readonly SessionCommand[],
): Promise<SteeredMigration> {
  const migration = await find(context, given);
  const status = await steerMigration(context, migration.id as MigrationId, commands);
  return { migration, done: commands.map(({ kind }) => kind), status };
}

export const setMigration = operation({
  route: 'PATCH /v1/migrations/{migration}', command: 'migration set <migration>',
  summary: 'Change the limits of a running migration; a new deadline counts from now',
  access: 'operate', ...ownMigration, input: { migration: named, ...migrationLimits },
  perform: (context, { migration, ...settings }) =>
    steer(context, migration, settingCommands(context, settings)),
  present: ({ migration }) => viewOf(migration),
});

const steering = (verb: string, summary: string, commandOf: (by: string) => SessionCommand) =>
  operation({
    route: `POST /v1/migrations/{migration}/${verb}`, command: `migration ${verb} <migration>`,
    summary, access: 'operate', ...ownMigration, input: { migration: named },
    perform: (context, { migration }) =>
      steer(context, migration, [commandOf(operatorName(context.world))]),
    present: ({ migration }) => viewOf(migration),
  });

export const pauseMigration =
  steering('pause', 'Pause the copy; the VM keeps running', () => ({ kind: 'pause' }));
export const resumeMigration =
  steering('resume', 'Resume a paused migration', () => ({ kind: 'resume' }));
export const cancelMigration = steering('cancel',
  'Cancel a migration before its point of no return', (by) => ({ kind: 'cancel', by }));
export const postCopyMigration = steering('post-copy',
  'Switch over now and fetch the rest afterwards, if the migration allows post-copy',
  () => ({ kind: 'post-copy-now' }));
