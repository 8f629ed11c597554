/** `novacron migration …`: list, watch and control migrations. */
import type { Command } from 'commander';
import { adviceLines, convergenceAdvice } from '../../client/diagnosis/convergence-advice.ts';
import type { Migration } from '../../client/migrations.ts';
import {
  cancelMigration, getMigration, listMigrations, pauseMigration, postCopyMigration, resumeMigration,
  setMigration, type SteeredMigration,
} from '../../client/operations/migrations.ts';
import type { MigrationRow } from '../../client/temporal/migration-list.ts';
import type { MigrationView } from '../../client/temporal/migration.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { table, type CommandResult } from '../output.ts';
import { nextView, progressLine } from '../progress.ts';
import { migrationResult } from '../summary.ts';
import { linksOf, watchToEnd } from './migrate.ts';

const time = (ms: number | null): string =>
  ms === null ? '' : new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');

function list(migrations: readonly MigrationRow[]): CommandResult {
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

async function show(migration: Migration): Promise<CommandResult> {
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

function steered({ migration, done, status }: SteeredMigration): CommandResult {
  return {
    exitCode: exitCodes.ok,
    fields: { workflowId: migration.id, done, status },
    lines: [`${migration.id}: ${done.join(', ')}`,
      ...statusLines(migration.id, { status, check: null })],
  };
}

export function addMigrationCommands(program: Command, context: Context): void {
  const { offer } = context;
  program.command('migration').description('watch and control live migrations');
  offer(listMigrations, list);
  offer(getMigration, show);
  offer({ ...getMigration, command: 'migration watch <migration>',
    summary: 'Follow it to its end' },
    (migration) => watchToEnd(context, migration));
  for (const one of [
    pauseMigration, resumeMigration, cancelMigration, setMigration, postCopyMigration,
  ]) offer(one, steered);
}
