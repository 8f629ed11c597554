/** A race that both a test and a recorded history need. */
import type { Client } from '@temporalio/client';
import { commandMigration } from '../../../client/temporal/migration.ts';
import type { MigrationId } from '../../../contracts/identity.ts';
import { pollUntil } from '../../../lib/poll.ts';
import type { FakeDatacentre } from './fake-datacentre.ts';

/** Pauses a long copy, and loses its session while the `resume` is on its way to the host. */
export async function resumeAcrossLostSession(
  client: Client, centre: FakeDatacentre, migration: MigrationId,
): Promise<void> {
  const copying = () => pollUntil(() => centre.sessions.size === 1, { timeoutMs: 60_000, intervalMs: 10 });
  await copying();
  await commandMigration(client, migration, { kind: 'pause' });
  centre.faults.set('commandSession', async () => {
    centre.faults.delete('commandSession');
    centre.copyMs = 1_000;
    centre.loseSessions();
    await copying();
  });
  await commandMigration(client, migration, { kind: 'resume' });
}
