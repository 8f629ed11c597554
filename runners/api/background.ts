/** The server's recurring work. */
import { setTimeout as sleep } from 'node:timers/promises';
import { followRevocations } from '../../client/ledger/revocation-feed.ts';
import { compareIfDue } from './apply/drift-metrics.ts';
import { webhookSenders } from './audit/webhooks.ts';
import { workflowEndCollector } from './audit/workflow-ends.ts';
import { recordMissedRpos } from './email/missed-rpos.ts';
import { mailFailures } from './email/sender.ts';
import type { Services } from './services.ts';
import { sharedTiming } from './shared/shared-state.ts';

const backoffMsMax = 60_000;

/** Returns a function that stops it. */
export async function startBackground(services: Services): Promise<() => void> {
  const { backend, idempotencyKeys, log, now, revoked, state } = services;
  const stopping = new AbortController();
  const repeat = async (name: string, everyMs: number, round: () => Promise<void>) => {
    for (let waitMs = everyMs; await sleep(waitMs, true, stopping).catch(() => false);) {
      waitMs = await round().then(() => everyMs, (error: unknown) => {
        log.warn({ err: error }, `${name} failed; will retry`);
        return Math.max(everyMs, Math.min(2 * waitMs, backoffMsMax));
      });
    }
  };
  for (const send of await webhookSenders(services)) void repeat('a webhook', 500, send);
  void repeat('recording workflows', 2_000, workflowEndCollector(services));
  void repeat('recording missed RPOs', 60_000, () => recordMissedRpos(services));
  void repeat('sampling usage', 10_000, () => services.usage.sample());
  void repeat('sending e-mail', 5_000, () => mailFailures(services));
  void repeat('looking for drift', 5_000, () => compareIfDue(services));
  void state.sync().catch(() => undefined);
  void repeat('reading the ledger', sharedTiming.syncEveryMs, () => state.sync());
  void repeat('revoking ended logins', 1_000, () => services.logins.revokeEnded());
  void repeat('dropping idempotency keys', 3_600_000, () => idempotencyKeys.dropExpired(now()));
  stopping.signal.addEventListener('abort', followRevocations({ revoked, log, ledger: {
    newerRevocations: async (thanMs) => (await backend.keeping()).newerRevocations(thanMs) } }));
  return () => stopping.abort();
}
