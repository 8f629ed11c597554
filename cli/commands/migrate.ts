/** `novacron migrate`: starts a live migration and, with --watch, follows it to its end. */
import type { InputOf } from '../../client/definition.ts';
import type { Migration } from '../../client/migrations.ts';
import { migrateVm, planMigration } from '../../client/operations/migrations.ts';
import type { Context } from '../context.ts';
import { exitCodes } from '../exit-codes.ts';
import { warningLines, type CommandResult } from '../output.ts';
import { migrationResult, type MigrationLinks, type SummaryForm } from '../summary.ts';
import { ProgressDisplay } from '../watch.ts';
import { cloudPlanResult } from './cloud/move.ts';
import { planResult } from './plan.ts';

type Input = InputOf<typeof migrateVm>;
type Flags = Partial<Record<'plan' | 'watch' | 'verbose', true>>;

export const linksOf = ({ id, runId, url }: Migration): MigrationLinks =>
  ({ workflowId: id, runId, workflowUrl: url });

/** The result after Ctrl-C. */
const stillRunning = (migration: Migration): CommandResult => ({
  exitCode: exitCodes.interrupted,
  fields: { outcome: 'running', ...linksOf(migration) },
  lines: ['', `the migration continues; watch it with: novacron migration watch ${migration.id}`],
});

/** Follows a migration and returns its summary. Ctrl-C stops watching and leaves it running. */
export async function watchToEnd(
  context: Context, migration: Migration, form: SummaryForm = 'brief',
): Promise<CommandResult> {
  const display = new ProgressDisplay(context.world.stderr, context.world.now);
  const outcome = await context.untilInterrupted((signal) => migration.wait({
    signal, onProgress: (progress) => display.show(progress, migration.id),
  })).finally(() => display.end());
  return outcome === null ? stillRunning(migration)
    : migrationResult(outcome, linksOf(migration), form);
}

async function dryRun(context: Context, input: Input): Promise<CommandResult> {
  const move = await planMigration.run(context, input);
  return move.via === 'cloud' ? cloudPlanResult(move.plan) : planResult(move.plan, move.policy);
}

/** Returns after the preflight, or with `watch` at the migration's end. */
export async function migrate(
  context: Context, input: Input, watch?: boolean, form: SummaryForm = 'brief',
): Promise<CommandResult> {
  const migration = await migrateVm.run(context, input);
  const { id, url } = migration;
  if (watch === true) {
    context.world.stderr.write(`${id}${url === null ? '' : `  ${url}`}\n`);
    return watchToEnd(context, migration, form);
  }
  const checked = await context.untilInterrupted(
    async (signal) => ({ outcome: await migration.preflight(signal) }));
  if (checked === null) return stillRunning(migration);
  if (checked.outcome !== null) return migrationResult(checked.outcome, linksOf(migration), form);
  const { vm, target, warnings = [] } = (await migration.progress()).status;
  return {
    exitCode: exitCodes.ok,
    fields: { outcome: 'running', ...linksOf(migration), vm, target,
      ...(warnings.length > 0 && { warnings }) },
    lines: [
      `${vm} is migrating to ${target}: ${id}`,
      ...warningLines(warnings), ...(url === null ? [] : [`  ${url}`]),
      `  watch it with: novacron migration watch ${id}`,
    ],
  };
}

export function addMigrateCommand(context: Context): void {
  context.offerWith(migrateVm, (input, { plan, watch, verbose }: Flags) =>
    (plan ? dryRun(context, input) : migrate(context, input, watch, verbose && 'full')))
    .option('--watch', 'follow it to its end and print the summary')
    .option('--verbose', 'print the full summary, as `migration show` does')
    .option('--plan', 'dry run: estimate duration and downtime without migrating');
}
