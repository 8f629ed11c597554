/**
 * A VMM's one NBD server, which migrations and replication share. Each owner starts the ids of its
 * exports with its own prefix and removes only those.
 */
import { QmpRefusal, type QmpClient } from '../qmp/client.ts';
import { exportsReply } from '../qmp/replies.ts';

const exportEndTimeoutMs = 10_000;

/** No effect if the server is running. */
export async function startNbdServer(qmp: QmpClient, socketPath: string): Promise<void> {
  try {
    await qmp.execute('nbd-server-start', {
      arguments: { addr: { type: 'unix', data: { path: socketPath } } },
    });
  } catch (error) {
    if (!(error instanceof QmpRefusal && /already running/.test(error.description))) throw error;
  }
}

/** Resolves when the owner's exports are gone. Returns how many exports of others remain. */
export async function removeExports(qmp: QmpClient, prefix: string): Promise<number> {
  const mark = qmp.eventCount;
  const all = await qmp.execute('query-block-exports', { reply: exportsReply });
  const own = all.filter(({ id }) => id.startsWith(prefix));
  await Promise.all(own.map(async ({ id, 'shutting-down': leaving }) => {
    const match = (event: { readonly data: Readonly<Record<string, unknown>> }): boolean =>
      event.data['id'] === id;
    if (leaving && qmp.seenSince('BLOCK_EXPORT_DELETED', mark).some(match)) return;
    const deleted = qmp.expectEvent('BLOCK_EXPORT_DELETED', {
      timeoutMs: exportEndTimeoutMs, match });
    try {
      if (!leaving) await qmp.execute('block-export-del', { arguments: { id, mode: 'hard' } });
      await deleted.arrived;
    } finally {
      deleted.cancel();
    }
  }));
  return all.length - own.length;
}
