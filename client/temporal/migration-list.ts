/** Migrations in Temporal's visibility store, which lags by seconds. */
import type { Client } from '@temporalio/client';
import { migrateVmType, migrationSearchAttributes } from '../../contracts/migration.ts';

export interface MigrationRow {
  readonly migration: string;
  readonly vm: string;
  readonly source: string;
  readonly target: string;
  readonly phase: string;
  readonly outcome: string;
  readonly startedAtMs: number;
  readonly closedAtMs: number | null;
}

interface Filter {
  readonly vm: string | null;
  readonly openOnly: boolean;
}

/** Text of a search attribute: the first value of its list. */
export const attribute = (attributes: Readonly<Record<string, unknown>>, name: string): string => {
  const value = attributes[name];
  const first: unknown = Array.isArray(value) ? value[0] : value;
  return typeof first === 'string' ? first : '';
};

/** Visibility query for migrations. Names are validated earlier and contain no quotes. */
export const migrationsQuery = ({ vm, openOnly }: Filter): string => [
  `WorkflowType = '${migrateVmType}'`,
  ...(vm === null ? [] : [`${migrationSearchAttributes.vm} = '${vm}'`]),
  // A migration that continued as new is listed once, by its last run.
  openOnly ? "ExecutionStatus = 'Running'" : "ExecutionStatus != 'ContinuedAsNew'",
].join(' AND ');

export async function migrationRows(
  client: Client, { vm, openOnly, countMax }: Filter & { readonly countMax: number },
): Promise<readonly MigrationRow[]> {
  const rows: MigrationRow[] = [];
  const query = migrationsQuery({ vm, openOnly });
  for await (const one of client.workflow.list({ query, pageSize: Math.min(countMax, 200) })) {
    const of = (name: string): string => attribute(one.searchAttributes ?? {}, name);
    // A run that only relays to a migration, or whose input was invalid, names no VM.
    if (of(migrationSearchAttributes.vm) === '') continue;
    const running = one.status.name === 'RUNNING';
    rows.push({
      migration: one.workflowId, vm: of(migrationSearchAttributes.vm),
      source: of(migrationSearchAttributes.source), target: of(migrationSearchAttributes.target),
      phase: running ? of(migrationSearchAttributes.phase) : '',
      outcome: running ? 'running' : of(migrationSearchAttributes.outcome) === 'running'
        ? one.status.name.toLowerCase() : of(migrationSearchAttributes.outcome),
      startedAtMs: one.startTime.getTime(), closedAtMs: one.closeTime?.getTime() ?? null,
    });
    if (rows.length >= countMax) break;
  }
  return rows;
}
