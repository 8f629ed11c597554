/**
 * Checks that the namespace has NovaCron's search attributes, without admin rights. Temporal
 * retries a workflow that sets a missing attribute until someone adds it.
 */
import type { Client } from '@temporalio/client';
import { CodedError } from '../../contracts/failures.ts';
import { migrationSearchAttributes } from '../../contracts/migration.ts';
import { grpcErrorOf, grpcStatus } from '../failure-of-error.ts';

/** Temporal refuses a query that names an unknown attribute. */
async function areKnown(client: Client, names: readonly string[]): Promise<boolean> {
  try {
    await client.workflow.count(names.map((name) => `${name} = '-'`).join(' AND '));
    return true;
  } catch (error) {
    if (grpcErrorOf(error)?.code === grpcStatus.invalidArgument) return false;
    throw error;
  }
}

export async function missingSearchAttributes(client: Client): Promise<readonly string[]> {
  const names = Object.values(migrationSearchAttributes);
  if (await areKnown(client, names)) return [];
  const known = await Promise.all(names.map((name) => areKnown(client, [name])));
  return names.filter((_, index) => !known[index]);
}

/** Throws `temporal/unprepared` with the command that adds the missing attributes. */
export async function requireSearchAttributes(client: Client): Promise<void> {
  const missing = await missingSearchAttributes(client);
  if (missing.length === 0) return;
  const { namespace } = client.options;
  const each = (flags: (name: string) => string): string => missing.map(flags).join(' ');
  throw new CodedError('temporal/unprepared', `${namespace} lacks search attributes, so no `
    + 'migration can run. An administrator adds them with '
    + `\`temporal operator search-attribute create --namespace ${namespace} `
    + `${each((name) => `--name ${name} --type Keyword`)}\`, or on Temporal Cloud with `
    + `\`tcld namespace search-attributes add --namespace ${namespace} `
    + `${each((name) => `--search-attribute ${name}=Keyword`)}\``);
}
