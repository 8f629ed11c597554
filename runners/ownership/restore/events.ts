/** Rules of a ledger that may be old (docs/models/VmRestore.tla): holding VMs, releasing them. */
import { siteEpochMax } from '../../../contracts/epoch.ts';
import type {
  LedgerEvent, MigrationEnd, RestoreEvent, VmEntry,
} from '../../../contracts/ownership.ts';
import { sharedDisks } from '../../../contracts/runner.ts';
import type { Circumstances, Decision } from '../decision.ts';
import {
  decided, endMigration, isElsewhere, isGone, leaseFrom, refused, wrongRole,
} from '../decision.ts';
import { timelineAfter } from './history.ts';
import type { LedgerView, MigrationRecord, VmRecord } from '../state.ts';
import { rolledBackEpochStep } from '../state.ts';

/** A volume's gate ignores permits that count fewer aborts than one that it has seen. */
const forgottenAbortCountMax = 100;

export const isRestoreEvent = (event: LedgerEvent): event is RestoreEvent =>
  event.kind === 'begin-restore' || event.kind === 'advance-restore' || event.kind === 'reconcile';

export const heldText = (vm: string): string => `${vm} waits until the restored ledger knows where `
  + 'it is; see `novacron group reconcile`';

/** Returns the refusal of any event about a held VM, or null. */
export const refusedWhileHeld = (view: LedgerView, event: LedgerEvent): Decision | null =>
  ('vm' in event && view.history.isHeld(event.vm)
    ? refused(view.vm(event.vm), 'ownership/restoring', heldText(event.vm)) : null);

interface Released {
  readonly vm: VmRecord;
  readonly ended: MigrationRecord | null;
}

/** Raises the epoch above all that were forgotten, forbids every memory image, marks it stopped. */
export function fence(record: VmRecord, nowMs: number): Released {
  const { entry, move } = record;
  const ended = move !== null && move.end === null
    ? endMigration(move, entry.phase === 'preparing' ? 'aborted'
      : entry.lastStarted === entry.epoch ? 'committed' : 'reverted')
    : null;
  const epoch = entry.epoch + rolledBackEpochStep;
  const vm: VmRecord = {
    version: 1, move: ended ?? move, abortsAtEpoch: 0,
    origin: { kind: 'failover', fromEpoch: entry.epoch, incarnation: null },
    entry: {
      ...entry, epoch,
      ...(entry.phase === 'absent' ? {} : { phase: 'owned', isRecalled: undefined }),
      ...(isGone(entry) ? { arrival: undefined } : { owner: entry.diskHolder }),
      // It may have left and come back since: only a new epoch of the site is above all of those.
      ...(entry.site === undefined ? {} : { site: { ...entry.site, epoch: siteEpochMax } }),
      previous: entry.owner, desired: isElsewhere(entry) ? 'running' : 'stopped',
      // No image carries a stamp just below the new epoch: only cold starts are left.
      lastStarted: epoch - 1, startedBefore: epoch - 1, startedBy: null,
      cause: 'restored from a backup that may be old', changedAtMs: nowMs,
    },
  };
  return { vm, ended };
}

function endOf({ phase, owner, target, previous, ready }: VmEntry): MigrationEnd | null {
  if (phase === 'preparing' || phase === 'unsettled') return null;
  if (owner === target) return 'committed';
  return previous === target && ready !== null ? 'reverted' : 'aborted';
}

/** Hosts store entries only, so the record of the open or last migration follows from one. */
function moveIn(entry: VmEntry, nowMs: number): MigrationRecord | null {
  const { vm, migration, target, phase, epoch, owner, previous } = entry;
  const end = endOf(entry);
  const isCommitted = phase === 'unsettled' || end === 'committed' || end === 'reverted';
  const source = owner === target ? previous : owner;
  if (migration === null || target === null || source === null) return null;
  return {
    migration, vm, source, target, end, epoch: isCommitted ? epoch - 1 : epoch, declinedBy: null,
    decision: isCommitted ? 'commit' : end === 'aborted' ? 'abort' : null,
    quiescedAtMs: entry.quiesced === null ? null : nowMs,
    startedAtMs: phase === 'unsettled' && entry.lastStarted === epoch ? nowMs : null,
  };
}

function recordOf(view: LedgerView, entry: VmEntry, nowMs: number): Released {
  const old = view.vm(entry.vm);
  const sameEpoch = old?.entry.epoch === entry.epoch ? old : undefined;
  const known = entry.migration === null ? undefined : view.ended(entry.migration);
  const isOpen = entry.phase === 'preparing' || entry.phase === 'unsettled';
  const move = (isOpen ? undefined : known) ?? moveIn(entry, nowMs);
  const isFailedOver = entry.phase === 'owned' && entry.owner !== entry.diskHolder;
  return {
    ended: known === undefined && !isOpen ? move : null,
    vm: {
      version: 1, entry, move,
      origin: sameEpoch?.origin ?? {
        kind: isFailedOver ? 'failover' : 'commit', fromEpoch: entry.epoch - 1, incarnation: null },
      abortsAtEpoch: (sameEpoch?.abortsAtEpoch ?? 0)
        + (sharedDisks(entry.spec).length === 0 ? 0 : forgottenAbortCountMax),
    },
  };
}

/** A member of release 0.2.0 counts only lines that write something it knows, such as a host. */
const withAnyHost = (view: LedgerView, change: Parameters<typeof decided>[2]): Decision =>
  decided(view, undefined, { ...change, host: view.activeHosts()[0] ?? null });

export function decideRestore(
  view: LedgerView, event: RestoreEvent, { proposer, now }: Circumstances,
): Decision {
  if (proposer.role !== 'ledger') return wrongRole(undefined, proposer, event, 'the ledger');
  if (event.kind === 'begin-restore') {
    const timeline = timelineAfter(Math.max(view.history.timeline, event.lostTimeline), now.wallMs);
    const begin =
      { cause: 'noticed', sinceMs: now.wallMs, noticedBy: event.host, timeline } as const;
    return withAnyHost(view, { timeline, restore: { begin } });
  }
  if (event.kind === 'advance-restore') {
    const { host, standing, hold } = event;
    return withAnyHost(view, { restore: { standing: [host, standing], hold } });
  }
  const { vm, entry, release } = event;
  if (!view.history.isHeld(vm)) return refused(view.vm(vm), 'ownership/refused', 'it is not held');
  if (entry === null) return withAnyHost(view, { restore: { release: vm } });
  const taken = recordOf(view, entry, now.wallMs);
  const released: Released = release === 'fenced' ? fence(taken.vm, now.wallMs)
    : release === 'confirmed' ? taken : { ...taken, vm: { ...taken.vm, isUnconfirmed: true } };
  return decided(view, view.vm(vm),
    { ...released, restore: { release: vm }, lease: leaseFrom(vm, now) });
}
