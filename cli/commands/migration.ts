/** `novacron migration …`: list, watch and control migrations. */
import type { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import type { MigrationStatus, SessionCommand } from '../../contracts/migration.ts';
import type { MigrationView } from '../../client/backend.ts';
import { findMigration, readBandwidth, readCount, readVmName } from '../context.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { failureOfError } from '../../client/failure-of-error.ts';
import { table } from '../output.ts';
import type { CommandResult } from '../output.ts';
import { adviceLines, convergenceAdvice } from '../../client/convergence-advice.ts';
import { nextView, progressLine } from '../progress.ts';
import { migrationResult } from '../summary.ts';
import { readDowntimeBudgetMs, watchToEnd } from './migrate.ts';

const listCountMax = 1_000;
const time = (ms: number | null): string =>
  ms === null ? '' : new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');

async function list(
  context: Context,
  options: { readonly vm?: string; readonly open?: boolean; readonly limit: string },
): Promise<CommandResult> {
  const vm = options.vm === undefined ? null : readVmName(options.vm);
  const countMax = readCount({ text: options.limit, option: '--limit', min: 1, max: listCountMax });
  const workflows = await context.backend.workflows();
  const migrations =
    await workflows.listMigrations({ vm, openOnly: options.open === true, countMax });
  return {
    exitCode: exitCodes.ok,
    fields: { migrations },
    lines: migrations.length === 0 ? ['no migrations'] : table(
      ['MIGRATION', 'FROM', 'TO', 'STATE', 'STARTED'],
      migrations.map((row) => [row.migration, row.source, row.target,
        row.phase === '' ? row.outcome : row.phase, time(row.startedAtMs)])),
  };
}

function statusLines(
  migration: string, { status, check }: Pick<MigrationView, 'status' | 'check'>,
): string[] {
  const view = nextView(null, { status, heartbeat: null, check });
  const { policy } = status;
  const advice = convergenceAdvice({ migration, status });
  const { bandwidthBytesPerSecond: cap } = policy;
  return [
    `${status.vm}: ${status.source ?? '?'} → ${status.target}`,
    `  ${progressLine(view, null)}`,
    `  budget ${policy.downtimeBudgetMs} ms, post-copy ${policy.postCopy}, bandwidth `
      + `${cap === 0 ? 'unlimited' : `${cap} B/s`}`
      + (policy.sharePercent === undefined ? '' : `, share ${policy.sharePercent} %`)
      + `, ${policy.laneCount} lanes`,
    ...(status.pointOfNoReturnPassed ? ['  past the point of no return'] : []),
    ...(advice === null ? [] : adviceLines(advice).map((line) => `  ${line}`)),
  ];
}

async function show(context: Context, text: string): Promise<CommandResult> {
  const migration = await findMigration({ text, backend: context.backend });
  const workflows = await context.backend.workflows();
  const view = await workflows.viewMigration(migration);
  const { status, check, attempt, lastFailure } = view;
  const workflowUrl = workflows.workflowUrl({ workflowId: migration, runId: null });
  const links = { workflowId: migration, runId: null, workflowUrl };
  if (status.outcome !== null) {
    return { ...migrationResult(status.outcome, links), exitCode: exitCodes.ok };
  }
  return {
    exitCode: exitCodes.ok,
    fields: { outcome: 'running', ...links, status, check, attempt, lastFailure },
    lines: [...statusLines(migration, view),
      ...(lastFailure === null ? [] : [`  retrying after: ${lastFailure}`]),
      ...(workflowUrl === null ? [] : [`  ${workflowUrl}`])],
  };
}

async function watch(context: Context, text: string): Promise<CommandResult> {
  const migration = await findMigration({ text, backend: context.backend });
  return watchToEnd({ context, migration, runId: null });
}

async function command(
  { context, text, commands }: {
    context: Context; text: string; commands: readonly SessionCommand[];
  },
): Promise<CommandResult> {
  const migration = await findMigration({ text, backend: context.backend });
  const workflows = await context.backend.workflows();
  let status: MigrationStatus | null = null;
  for (const one of commands) {
    const done = workflows.commandMigration({ migration, command: one });
    status = await done.catch(async (error: unknown) => {
      // Temporal reports a finished run as not found when it gets an update.
      const { status: { outcome } } = failureOfError(error).code === 'migration/unknown'
        ? await workflows.viewMigration(migration) : { status: { outcome: null } };
      throw outcome === null ? error
        : new CodedError('migration/unknown', `${migration} has ended: ${outcome.kind}`, error);
    });
  }
  if (status === null) throw new CodedError('input/invalid', 'nothing to do');
  return {
    exitCode: exitCodes.ok,
    fields: { workflowId: migration, done: commands.map(({ kind }) => kind), status },
    lines: [`${migration}: ${commands.map(({ kind }) => kind).join(', ')}`,
      ...statusLines(migration, { status, check: null })],
  };
}

function settings(
  options: { readonly bandwidth?: string; readonly downtimeBudget?: string },
): SessionCommand[] {
  const { bandwidth, downtimeBudget } = options;
  const commands: SessionCommand[] = [
    ...(bandwidth === undefined ? [] : [{ kind: 'set-bandwidth' as const,
      bandwidthBytesPerSecond: readBandwidth(bandwidth) }]),
    ...(downtimeBudget === undefined ? [] : [{ kind: 'set-downtime-budget' as const,
      downtimeBudgetMs: readDowntimeBudgetMs(downtimeBudget) }]),
  ];
  if (commands.length > 0) return commands;
  throw new CodedError('input/invalid', 'nothing to set: write --bandwidth or --downtime-budget');
}

export function addMigrationCommands(program: Command, context: Context): void {
  const { act, world } = context;
  const migration = program.command('migration').description('watch and control live migrations');
  const by = (): string => world.environment['SUDO_USER'] ?? world.environment['USER']
    ?? 'operator';
  const one = '<migration>';
  const about = 'MIGRATION is its id, or a VM name for that VM\'s running or latest migration.';
  act(migration.command('list').description('list migrations, newest first')
    .option('--vm <vm>', 'only of this VM').option('--open', 'only running ones')
    .option('--limit <count>', 'maximum number of rows', '50'),
  (options: { vm?: string; open?: boolean; limit: string }) => list(context, options));
  act(migration.command(`show ${one}`).description(`show a migration. ${about}`),
    (text: string) => show(context, text));
  act(migration.command(`watch ${one}`).description('follow a migration to its end'),
    (text: string) => watch(context, text));
  act(migration.command(`pause ${one}`).description('pause the copy; the VM keeps running'),
    (text: string) => command({ context, text, commands: [{ kind: 'pause' }] }));
  act(migration.command(`resume ${one}`).description('resume the copy'),
    (text: string) => command({ context, text, commands: [{ kind: 'resume' }] }));
  act(migration.command(`cancel ${one}`)
    .description('cancel a migration; refused after the point of no return'),
  (text: string) => command({ context, text, commands: [{ kind: 'cancel', by: by() }] }));
  act(migration.command(`set ${one}`).description('change limits of a running migration')
    .option('--bandwidth <rate>', 'limit for memory and disks together, e.g. 100MB, or none')
    .option('--downtime-budget <time>', 'longest downtime to aim for, e.g. 100ms'),
  async (text: string, options: { bandwidth?: string; downtimeBudget?: string }) =>
    command({ context, text, commands: settings(options) }));
  act(migration.command(`post-copy ${one}`)
    .description('switch over now and fetch the rest afterwards; needs --post-copy when-needed'),
  (text: string) => command({ context, text, commands: [{ kind: 'post-copy-now' }] }));
}
