/** On one of several control machines, passes on what its database says about itself. */
import { readFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { databaseHealthPath } from '../../../contracts/status/database-health.ts';
import { usableCopy } from '../../../lib/control-plane/machine-list.ts';

/** A single machine needs no such check: without its database, Temporal is down. */
export async function databaseProblems(host: string, caPath: string): Promise<string[]> {
  const machines = usableCopy(dirname(caPath))?.machines ?? [];
  if (machines.length < 2 || !machines.some(({ name }) => name === host)) return [];
  const problem = await readFile(databaseHealthPath, 'utf8')
    .catch(() => 'PostgreSQL has not started; see `journalctl -u novacron-database`');
  return problem === '' ? [] : [problem];
}
