/**
 * Rules of holding a VM: create, delete, desire, started, restart, failover, renew.
 * A start is an entry of the log, so that no revert can resume memory that has gone on elsewhere.
 */
import type { Incarnation } from '../../contracts/identity.ts';
import { outlivesItsHost } from '../../contracts/runner.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import type { Circumstances, Decision, VmCase } from './decision.ts';
import {
  changedRecord, decided, firstRecord, isElsewhere, isGone, isLeaving, lastEpochOf, leaseFrom,
  moveAfterEpochChange, nextEpoch, proposingHost, refused, refusedName, repeated, visibleEntry,
  wrongEpoch, wrongRole,
} from './decision.ts';
import { hasLeaseRunOut } from './leases.ts';
import { canonicalJson } from './signing.ts';
import { firstEpochAfter, leaseMsOf, refusedTenure } from './site-events.ts';
import type { LedgerView, VmRecord } from './state.ts';
import { tombstoneFields } from './tombstones.ts';

type Of<K extends LedgerEvent['kind']> = Extract<LedgerEvent, { readonly kind: K }>;

/**
 * Creates a stopped VM unless the name is taken; a tombstone's epoch continues. A VM from another
 * site keeps its desired state.
 */
export function decideCreate(
  view: LedgerView, event: Of<'create'>, circumstances: Circumstances,
): Decision {
  const { proposer, now } = circumstances;
  const old = view.vm(event.vm);
  if (proposer.role !== 'control') return wrongRole(old, proposer, event, 'control');
  if (old !== undefined && isElsewhere(old.entry) && old.entry.site?.vm !== event.site?.vm) {
    return refused(old, 'vm/exists', `${event.vm} is ${old.entry.site?.vm}, at another site`);
  }
  if (old !== undefined && !isGone(old.entry)) {
    const same = old.origin.kind === 'create' && old.entry.owner === event.host
      && canonicalJson([old.entry.spec, old.entry.site ?? null])
        === canonicalJson([event.spec, event.site ?? null]);
    return same ? repeated(view, old) : refused(old, 'vm/exists', event.vm);
  }
  const host = view.host(event.host);
  if (host === undefined) return refused(old, 'host/unknown', event.host);
  if (host.cordoned) return refused(old, 'host/cordoned', event.host);
  const desired = old !== undefined && isElsewhere(old.entry) ? old.entry.desired : 'stopped';
  const refusal = refusedName(view, event, circumstances)
    ?? refusedTenure(view, event, circumstances);
  if (refusal !== null) return refusal;
  const vm = firstRecord(old, event, circumstances, {
    epoch: firstEpochAfter(lastEpochOf(view, event.vm), event.site, view),
    owner: event.host, diskHolder: event.host, desired,
    ...(event.site === undefined ? {} : { site: event.site }),
  });
  return decided(view, old, { vm, lease: leaseFrom(event.vm, now) });
}

/** Forgets a VM that is stopped, or at another site, but for its name and epoch. */
export function decideDelete(
  view: LedgerView, event: Of<'delete'>, circumstances: Circumstances,
): Decision {
  const { proposer } = circumstances;
  const record = view.vm(event.vm);
  const isAway = record !== undefined && isElsewhere(record.entry);
  if (proposer.role !== 'control' && !(isAway && proposer.role === 'operator')) {
    return wrongRole(record, proposer, event, 'control');
  }
  if (record === undefined) return refused(record, 'vm/unknown', event.vm);
  const { entry } = record;
  if (entry.epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (entry.phase === 'absent') return repeated(view, record);
  // On its way here it is no VM of this site before it is complete.
  if (entry.phase !== 'owned' && !(isAway && entry.arrival === undefined)) {
    return refused(record, 'migration/open', `${entry.migration} is open (${entry.phase})`);
  }
  if (entry.desired !== 'stopped' && !isAway) {
    return refused(record, 'ownership/refused', 'it is not to be stopped');
  }
  const context: VmCase = { ...circumstances, view, event, record };
  return decided(view, record, { vm: changedRecord(context, tombstoneFields(entry)) });
}

/** Sets the desired state; the owner may report that its guest shut itself down. */
export function decideDesire(context: VmCase<Of<'desire'>>): Decision {
  const { view, event, record, proposer } = context;
  const isOwner = proposingHost(proposer) === record.entry.owner;
  if (proposer.role !== 'control' && !(isOwner && event.desired === 'stopped')) {
    return wrongRole(record, proposer, event, 'control (the owner: stopped only)');
  }
  if (record.entry.epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (record.entry.desired === event.desired) return repeated(view, record);
  const { offline, phase, migration } = record.entry;
  if (offline === true && phase === 'preparing' && event.desired === 'running') {
    return refused(record, 'migration/open', `${migration} is copying its disks`);
  }
  return decided(view, record, { vm: changedRecord(context, { desired: event.desired }) });
}

/** Why this image (or none, for a cold start) may not start; null when it may. */
function imageObstacle({ entry, origin }: VmRecord, imageStamp: number | null): string | null {
  if (imageStamp === null) {
    return entry.owner === entry.diskHolder || outlivesItsHost(entry.spec)
      ? null : `a cold start needs the disk, which is on ${entry.diskHolder}`;
  }
  if (origin.kind === 'failover' && entry.owner !== entry.diskHolder) {
    return 'after a failover to another host it boots cold';
  }
  // A VM that never started has no image; 0 is no stamp.
  return imageStamp === entry.lastStarted && imageStamp > 0
    ? null : `the image ran last under epoch ${imageStamp}, the VM under ${entry.lastStarted}`;
}

/** The owner is about to run the first instruction; nothing else may run from now on. */
export function decideStarted(context: VmCase<Of<'started'>>): Decision {
  const { view, event, record, proposer, now } = context;
  const { entry, move } = record;
  if (proposingHost(proposer) !== entry.owner) {
    return wrongRole(record, proposer, event, `host/${entry.owner}`);
  }
  if (entry.epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (entry.phase !== 'owned' && entry.phase !== 'unsettled') {
    return refused(record, 'ownership/refused', `nothing starts while it is ${entry.phase}`);
  }
  if (entry.desired !== 'running') {
    return refused(record, 'ownership/refused', 'it is to be stopped');
  }
  if (entry.lastStarted === entry.epoch) {
    return entry.startedBy === event.incarnation
      ? repeated(view, record)
      : refused(
        record, 'ownership/refused',
        'another incarnation has started under this epoch; restart it to get a new one',
      );
  }
  if (entry.phase === 'unsettled' && move?.declinedBy === event.incarnation) {
    return refused(record, 'ownership/refused', 'that incarnation was declared dead');
  }
  const obstacle = imageObstacle(record, event.imageStamp);
  if (obstacle !== null) return refused(record, 'ownership/refused', obstacle);
  const open = move !== null && move.end === null;
  return decided(view, record, {
    vm: changedRecord(
      context,
      {
        lastStarted: entry.epoch, startedBefore: entry.lastStarted,
        startedBy: event.incarnation, diskHolder: entry.owner ?? entry.diskHolder,
      },
      { move: open ? { ...move, startedAtMs: now.wallMs } : move },
      record.origin.kind === 'restart' ? `cold, after ${entry.cause}` : undefined,
    ),
  });
}

const madeBy = (
  record: VmRecord,
  kind: 'restart' | 'failover',
  from: { readonly epoch: number; readonly incarnation: Incarnation | null },
): boolean =>
  record.origin.kind === kind && record.origin.fromEpoch === from.epoch
  && record.origin.incarnation === from.incarnation;

/**
 * The owner has reaped the VMM (`incarnation`, the one that had started) and will boot cold under a
 * new epoch. From unsettled it ends the migration as committed: its memory is gone on both sides.
 */
export function decideRestart(context: VmCase<Of<'restart'>>): Decision {
  const { view, event, record, proposer, now } = context;
  const { entry } = record;
  if (proposingHost(proposer) !== entry.owner) {
    return wrongRole(record, proposer, event, `host/${entry.owner}`);
  }
  if (madeBy(record, 'restart', event)) return repeated(view, record);
  if (entry.epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (entry.phase === 'preparing') {
    return refused(record, 'migration/open', `${entry.migration} has to be aborted first`);
  }
  if (entry.lastStarted !== entry.epoch || entry.startedBy !== event.incarnation) {
    return refused(record, 'ownership/refused', 'that incarnation is not the one that started');
  }
  const { epoch, rest } = nextEpoch(record, 'restart', event.incarnation);
  const ended = moveAfterEpochChange(record);
  return decided(view, record, {
    vm: changedRecord(
      context, { phase: 'owned', epoch }, { ...rest, move: ended ?? record.move }, event.reason,
    ),
    ended,
    lease: leaseFrom(event.vm, now),
  });
}

/** Gives the VM to a host that can reach its disk, once its owner provably can't run it. */
export function decideFailover(context: VmCase<Of<'failover'>>): Decision {
  const { view, event, record, proposer, now } = context;
  const { entry } = record;
  if (proposer.role !== 'control' && proposer.role !== 'operator') {
    return wrongRole(record, proposer, event, 'control or an operator');
  }
  const same = { epoch: event.epoch, incarnation: null };
  if (madeBy(record, 'failover', same) && entry.owner === event.to) return repeated(view, record);
  if (entry.epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (view.host(event.to) === undefined) return refused(record, 'host/unknown', event.to);
  if (event.to !== entry.diskHolder && !outlivesItsHost(entry.spec)) {
    return refused(
      record, 'ownership/refused', `only ${entry.diskHolder} holds the disk of this VM`,
    );
  }
  if (isLeaving(entry)) {
    return refused(record, 'migration/open', `${entry.migration} may have ended at another site`);
  }
  const fenced = event.fenceProof !== null && event.fenceProof.trim() !== '';
  const leaseOut = entry.spec.failover === 'automatic' && hasLeaseRunOut(view, event.vm, context);
  if (!fenced && !leaseOut) {
    const why = entry.spec.failover === 'automatic'
      ? `the lease of ${entry.owner} has not run out` : 'its owner holds no lease that binds it';
    const code = entry.spec.failover === 'automatic' ? 'ownership/lease' : 'ownership/refused';
    return refused(record, code, `${why}, and there is no fence proof`);
  }
  const { epoch, rest } = nextEpoch(record, 'failover');
  const ended = moveAfterEpochChange(record);
  const reason = fenced ? `fenced: ${event.fenceProof}` : 'the lease has run out';
  return decided(view, record, {
    vm: changedRecord(
      context,
      { phase: 'owned', epoch, owner: event.to, previous: entry.owner },
      { ...rest, move: ended ?? record.move }, reason,
    ),
    ended,
    lease: leaseFrom(event.vm, now),
  });
}

/**
 * Keeps the owner's lease alive; nothing durable, see leases.ts. The lease of a frozen source only
 * keeps its VMM responsive, and must not delay a failover (docs/models/VmFrozen.tla).
 */
export function decideRenew(context: VmCase<Of<'renew'>>): Decision {
  const { view, event, record, proposer, now } = context;
  const { entry, move } = record;
  // Not `move.decision`: a restore guesses it, and may take a failover for a commit.
  const isCommitted = entry.phase === 'unsettled' || move?.startedAtMs != null;
  if (event.frozen && !(isCommitted && move?.epoch === entry.epoch - 1)) {
    return refused(record, 'ownership/refused', 'its epoch did not begin with a commit');
  }
  const holder = event.frozen && move !== null
    ? { host: move.source, epoch: move.epoch } : { host: entry.owner, epoch: entry.epoch };
  if (proposingHost(proposer) !== holder.host) {
    return wrongRole(record, proposer, event, `host/${holder.host}`);
  }
  if (holder.epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  const leaseTtlMs = leaseMsOf(entry, context);
  if (leaseTtlMs <= 0) {
    return refused(record, 'ownership/lease', 'this site has no lease for it');
  }
  return {
    verdict: {
      accepted: true, changed: false, index: view.index, entry: visibleEntry(record), leaseTtlMs,
    },
    change: event.frozen
      ? null : { vm: null, host: null, ended: null, lease: leaseFrom(event.vm, now) },
  };
}
