/** Replication has no run that could fail, so a lasting miss of its RPO becomes an event here. */
import { readReplication } from '../../../client/host-status/replication.ts';
import { auditedFailure } from '../../../contracts/api/audit.ts';
import type { ReplicationStatus } from '../../../contracts/recovery/protection.ts';
import { formatMillis } from '../../../contracts/units.ts';
import type { Services } from '../services.ts';
import { missedRpoAction } from './message.ts';

const graceMs = 5 * 60_000;

/** A first copy may take days, and nothing is wrong while it advances. */
const isLasting = ({ missed, state, failure }: ReplicationStatus, nowMs: number): boolean =>
  missed !== null && nowMs - missed.sinceMs >= graceMs && (state !== 'copying' || failure !== null);

/** One round. A VM is recorded again only after it has met its RPO. */
export async function recordMissedRpos(services: Services): Promise<void> {
  const { backend, audit, positions, state, now } = services;
  if (state.email.records.size === 0 || !await positions.claim('missed-rpos')) return;
  const entries = await (await backend.ledger()).listVms({ keys: ['protected'], form: 'summary' });
  const projects = new Map(entries.map(({ vm, spec }) => [vm, spec.project]));
  const recorded = positions.of('missed-rpos');
  const missing = (await readReplication(backend, entries)).filter((one) => (recorded.has(one.vm)
    ? one.missed !== null || one.state === 'unknown' : isLasting(one, now())));
  const added = missing.filter(({ vm }) => !recorded.has(vm));
  for (const { vm, rpoMs, missed } of added) {
    const { sinceMs, reason } = missed!;
    const detail = `RPO ${formatMillis(rpoMs ?? 0)}: ${reason}`;
    await audit.append({
      via: 'api', actor: 'api-server', action: missedRpoAction, outcome: 'failed', input: { vm },
      project: projects.get(vm), occurredAtMs: Math.round(sinceMs),
      ...auditedFailure({ code: 'replication/rpo-missed', detail }),
    }, `rpo/${vm}/${sinceMs}`);
  }
  if (added.length === 0 && missing.length === recorded.size) return;
  await positions.update('missed-rpos', (all) => {
    all.clear();
    for (const { vm, missed } of missing) all.set(vm, missed?.sinceMs ?? 0);
  });
}
