/** Edge hosts: whether they are connected, what waits for them, and what they have reported. */
import { isAbsent, isEdge, type PendingCommand } from '../../contracts/edge/host.ts';
import type { JournalEvent } from '../../contracts/edge/journal.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { HostName } from '../../contracts/identity.ts';
import { rethrowOutdatedLedger } from '../../contracts/outdated-ledger.ts';
import type { ClientContext } from '../context.ts';

export interface EdgeHost {
  readonly host: string;
  readonly state: 'connected' | 'absent';
  /** Time since its last heartbeat, or since the ledger started if that is later. */
  readonly silentForMs: number;
  readonly vmCount: number;
  readonly pending: readonly (PendingCommand & { readonly vm: string })[];
}

export interface EdgeHostReport extends EdgeHost {
  /** Null until its first report. */
  readonly reportedAtMs: number | null;
  /** How far its clock was ahead of the ledger's at that report. */
  readonly clockOffsetMs: number;
  /** Totals: `uptimeSeconds`, `offlineSeconds` and `runningSeconds/VM`. */
  readonly usage: Readonly<Record<string, number>>;
  /** The newest events, oldest first. */
  readonly events: readonly JournalEvent[];
  /** Events that overflowed its spool. */
  readonly droppedEventCount: number;
}

/** Sorted by name. */
export async function readEdgeHosts({ backend }: ClientContext): Promise<readonly EdgeHost[]> {
  const ledger = await backend.ledger();
  const [hosts, entries] =
    await Promise.all([ledger.listHosts(), ledger.listVms({ form: 'summary' })]);
  const byOwner = new Map<string | null, typeof entries>();
  for (const entry of entries) byOwner.set(entry.owner, [...byOwner.get(entry.owner) ?? [], entry]);
  return hosts.filter(({ facts }) => isEdge(facts)).map((view): EdgeHost => {
    const owned = byOwner.get(view.facts.name) ?? [];
    return {
      host: view.facts.name, state: isAbsent(view) ? 'absent' : 'connected',
      silentForMs: view.silentForMs, vmCount: owned.length,
      pending: owned.flatMap(({ vm, pending }) => (pending ? [{ vm, ...pending }] : [])),
    };
  }).toSorted((a, b) => a.host.localeCompare(b.host));
}

export async function readEdgeReport(
  context: ClientContext, name: HostName,
): Promise<EdgeHostReport> {
  const host = (await readEdgeHosts(context)).find((one) => one.host === name);
  if (host === undefined) throw new CodedError('host/unknown', `no edge host is named ${name}`);
  const journal = await (await context.backend.keeping()).readJournal(name)
    .catch(rethrowOutdatedLedger('edge hosts'));
  return {
    ...host, reportedAtMs: journal?.reportedAtMs ?? null,
    clockOffsetMs: journal?.clockOffsetMs ?? 0,
    usage: Object.fromEntries((journal?.usage ?? []).map(([counter, counts]) =>
      [counter, counts.reduce((sum, [, count]) => sum + count, 0)])),
    events: journal?.events ?? [], droppedEventCount: journal?.droppedCount ?? 0,
  };
}
