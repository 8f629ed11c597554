/** `novacron migration …`: list, watch and control migrations. */
import type { Command } from 'commander';
import type { MigrationStatus } from '../../contracts/migration.ts';
import type { MigrationView } from '../../client/backend.ts';
import { adviceLines, convergenceAdvice } from '../../client/diagnosis/convergence-advice.ts';
import { settingCommands } from '../../client/migrations.ts';
import type { Migration, MigrationSettings } from '../../client/migrations.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { table } from '../output.ts';
import type { CommandResult } from '../output.ts';
import { nextView, progressLine } from '../progress.ts';
import { migrationResult } from '../summary.ts';
import { linksOf, watchToEnd } from './migrate.ts';

const time = (ms: number | null): string =>
  ms === null ? '' : new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');

async function list(
  context: Context,
  options: { readonly vm?: string; readonly open?: boolean; readonly limit: string },
): Promise<CommandResult> {
  const migrations = await context.client.migrations.list(options);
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
    ...(status.deadlineAtMs === undefined ? [] : [`  deadline ${time(status.deadlineAtMs)}`]),
    ...(status.lastRefusal === undefined ? []
      : [`  refused: ${status.lastRefusal.code}: ${status.lastRefusal.detail}`]),
    ...(status.pointOfNoReturnPassed ? ['  past the point of no return'] : []),
    ...(advice === null ? [] : adviceLines(advice).map((line) => `  ${line}`)),
  ];
}

async function show(context: Context, text: string): Promise<CommandResult> {
  const migration = await context.client.migrations.get(text);
  const view = await migration.progress();
  const { status, check, attempt, lastFailure } = view;
  const links = linksOf(migration);
  const { workflowUrl } = links;
  if (status.outcome !== null) {
    return { ...migrationResult(status.outcome, links), exitCode: exitCodes.ok };
  }
  return {
    exitCode: exitCodes.ok,
    fields: { outcome: 'running', ...links, status, check, attempt, lastFailure },
    lines: [...statusLines(migration.id, view),
      ...(lastFailure === null ? [] : [`  retrying after: ${lastFailure}`]),
      ...(workflowUrl === null ? [] : [`  ${workflowUrl}`])],
  };
}

/** Runs `send` on a migration. `done` names its commands in the output. */
async function command(context: Context, text: string, { done, send }: {
  readonly done: readonly string[];
  readonly send: (migration: Migration) => Promise<MigrationStatus>;
}): Promise<CommandResult> {
  const migration = await context.client.migrations.get(text);
  const status = await send(migration);
  return {
    exitCode: exitCodes.ok,
    fields: { workflowId: migration.id, done, status },
    lines: [`${migration.id}: ${done.join(', ')}`,
      ...statusLines(migration.id, { status, check: null })],
  };
}

export function addMigrationCommands(program: Command, context: Context): void {
  const { act, client } = context;
  const migration = program.command('migration').description('watch and control live migrations');
  const one = '<migration>';
  const about = 'MIGRATION is a workflow id, or a VM name for its running or latest migration.';
  act(migration.command('list').description('list migrations, newest first')
    .option('--vm <vm>', 'only of this VM').option('--open', 'only running ones')
    .option('--limit <count>', 'maximum number of rows', '50'),
  (options: { vm?: string; open?: boolean; limit: string }) => list(context, options));
  act(migration.command(`show ${one}`).description(`show a migration. ${about}`),
    (text: string) => show(context, text));
  act(migration.command(`watch ${one}`).description('follow a migration to its end'),
    async (text: string) => watchToEnd(context, await client.migrations.get(text)));
  act(migration.command(`pause ${one}`).description('pause the copy; the VM keeps running'),
    (text: string) => command(context, text, { done: ['pause'], send: (it) => it.pause() }));
  act(migration.command(`resume ${one}`).description('resume the copy'),
    (text: string) => command(context, text, { done: ['resume'], send: (it) => it.resume() }));
  act(migration.command(`cancel ${one}`)
    .description('cancel a migration; refused after the point of no return'),
  (text: string) => command(context, text, { done: ['cancel'], send: (it) => it.cancel() }));
  act(migration.command(`set ${one}`).description('change limits of a running migration')
    .option('--bandwidth <rate>', 'limit for memory and disks together, e.g. 100MB, or none')
    .option('--downtime-budget <time>', 'longest downtime to aim for, e.g. 100ms')
    .option('--deadline <time>', 'new deadline, counted from now, e.g. 12h'),
  async (text: string, options: MigrationSettings) => command(context, text, {
    done: settingCommands(options, context.optionName).map(({ kind }) => kind),
    send: (it) => it.set(options),
  }));
  act(migration.command(`post-copy ${one}`)
    .description('switch over now and fetch the rest afterwards; needs --post-copy when-needed'),
  (text: string) => command(context, text,
    { done: ['post-copy-now'], send: (it) => it.postCopy() }));
}
