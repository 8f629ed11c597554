/** Rules for edge hosts: pending commands (defer, applied) and the merging of their reports. */
import type { EdgeEvent } from '../../contracts/edge/host.ts';
import { journalLimits, type HostJournal } from '../../contracts/edge/journal.ts';
import { GCounter, VectorClock } from '../gossip/crdt/counters.ts';
import type { Circumstances, Decision, VmCase } from './decision.ts';
import { changedRecord, decided, proposingHost, refused, repeated, wrongRole } from './decision.ts';
import type { LedgerView } from './state.ts';
import { tombstoneFields } from './tombstones.ts';

type Of<K extends EdgeEvent['kind']> = Extract<EdgeEvent, { readonly kind: K }>;

/** Returns the refusal of an event that conflicts with the VM's pending command, or null. */
export function refusedWhilePending({ event, record, proposer }: VmCase): Decision | null {
  const { pending, vm, owner } = record.entry;
  if (pending === undefined) return null;
  const changesDesire = event.kind === 'desire' || event.kind === 'defer';
  // The owner deletes the files before it confirms, so a pending delete cannot be taken back.
  const undoesDelete = changesDesire && pending.command === 'delete'
    && (event.desired === 'running' || (event.kind === 'defer' && event.command !== 'delete'));
  // A guest that shut down while its host was away must not cancel a later start.
  const isStale = event.kind === 'desire' && proposer.role === 'host'
    && pending.failure === undefined;
  const movesVm = event.kind === 'prepare' || event.kind === 'cloud-open';
  return undoesDelete || isStale || movesVm ? refused(record, 'ownership/refused',
    `${vm} has a pending ${pending.command} on ${owner}; see \`novacron edge show ${owner}\``)
    : null;
}

export function decideDefer(context: VmCase<Of<'defer'>>): Decision {
  const { view, event, record, proposer, now } = context;
  const { kind: _kind, vm, host, desired, ...command } = event;
  const { owner, phase, migration, pending: before } = record.entry;
  if (proposer.role !== 'control') return wrongRole(record, proposer, event, 'control');
  if (phase !== 'owned') return refused(record, 'migration/open', `${migration} is open`);
  if (owner !== host) return refused(record, 'ownership/refused', `${vm} is on ${owner} by now`);
  const pending = {
    // The VM may still lack the images of its creation.
    ...(before?.imageHost === undefined ? {} : { imageHost: before.imageHost }),
    ...command, index: view.index + 1, sinceMs: now.wallMs,
  };
  return decided(view, record, { vm: changedRecord(context, { desired, pending }) });
}

export function decideApplied(context: VmCase<Of<'applied'>>): Decision {
  const { view, event, record, proposer } = context;
  const { owner, pending } = record.entry;
  if (proposingHost(proposer) !== owner) return wrongRole(record, proposer, event, `host/${owner}`);
  if (pending?.index !== event.index || pending.failure !== undefined) {
    return repeated(view, record);
  }
  const { failure } = event;
  const change = failure !== undefined ? { pending: { ...pending, failure } }
    : pending.command === 'delete' ? { pending: undefined, ...tombstoneFields(record.entry) }
      : { pending: undefined };
  return decided(view, record, { vm: changedRecord(context, change) });
}

/** Merges a report; reports may repeat and arrive late. Pure. */
export function mergeReport(
  old: HostJournal | undefined, { spool, events, usage, sentAtMs }: Of<'report-host'>['report'],
  nowMs: number,
): HostJournal {
  const seen = new VectorClock();
  seen.merge(old?.seen ?? []);
  let droppedCount = old?.droppedCount ?? 0;
  const unseen = events.filter(({ sequence }) => {
    droppedCount += Math.max(0, sequence - seen.countOf(spool) - 1);
    return seen.merge([[spool, sequence]]) !== null;
  });
  const counters = new Map(old?.usage);
  for (const [name, total] of usage) {
    const counter = new GCounter();
    counter.merge([...counters.get(name) ?? [], [spool, total]]);
    counters.set(name, counter.whole() ?? []);
  }
  return {
    events: [...old?.events ?? [], ...unseen].slice(-journalLimits.eventCountMax),
    seen: seen.whole() ?? [], droppedCount,
    usage: [...counters].slice(-journalLimits.counterCountMax),
    reportedAtMs: nowMs, clockOffsetMs: sentAtMs - nowMs,
  };
}

export function decideReportHost(
  view: LedgerView, event: Of<'report-host'>, { proposer, now }: Circumstances,
): Decision {
  const name = proposingHost(proposer);
  if (name === null) return wrongRole(undefined, proposer, event, 'a host');
  const old = view.host(name);
  if (old === undefined) return refused(undefined, 'host/unknown', name);
  const journal = mergeReport(old.journal, event.report, now.wallMs);
  const spools = new Set([...journal.seen, ...journal.usage.flatMap(([, counts]) => counts)]
    .map(([spool]) => spool));
  return spools.size > journalLimits.spoolCountMax
    ? refused(undefined, 'input/invalid', `${name} has reported from ${spools.size} spools`)
    : decided(view, undefined, { host: { ...old, journal } });
}
