/** A backup takes the database's records from the copies that this machine's services keep. */
import { readFollowedAtMs } from '../../../lib/database/follower.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { Layout } from '../machine.ts';
import { configuredPath } from './settings.ts';

const copies = [
  { service: 'api', key: 'stateDir', subject: 'audit records' },
  { service: 'control', key: 'drillReportDir', subject: 'drill reports' },
] as const;

/** Waits until the files have all records from before `atMs`. Returns what they may lack. */
export async function awaitDatabaseCopies(
  layout: Layout, atMs: number, timeoutMs = 10_000,
): Promise<string[]> {
  return (await Promise.all(copies.map(async ({ service, key, subject }) => {
    const dir = configuredPath(layout, service, key);
    if (dir === null || configuredPath(layout, service, 'databasePath') === null) return [];
    const isComplete = async (): Promise<boolean> => (await readFollowedAtMs(dir) ?? 0) >= atMs;
    if (await pollUntil(isComplete, { timeoutMs })) return [];
    const sinceMs = await readFollowedAtMs(dir);
    return `${subject}${sinceMs === null ? '' : ` after ${new Date(sinceMs).toISOString()}`} may `
      + `be missing: check that novacron-${service} runs here and reaches the database`;
  }))).flat();
}
