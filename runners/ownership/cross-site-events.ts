/**
 * Rules of cross-site migrations (docs/models/VmSites.tla), in which a VM leaves one ledger and
 * arrives in another. From the source's Quiesced until the group of sites decides, neither ledger
 * assigns the VM. The ledger itself records the group's decision (`given`, `cede`).
 */
import type { LedgerEvent } from '../../contracts/ownership.ts';
import { parseMigrationId } from '../../contracts/identity.ts';
import { outlivesItsHost } from '../../contracts/runner.ts';
import type { Decision, VmCase } from './decision.ts';
import {
  changedRecord, decided, endMigration, isElsewhere, isLeaving, leaseFrom, nextEpoch, proposingHost,
  refused, refusedHost, repeated, wrongEpoch, wrongRole,
} from './decision.ts';
import { canonicalJson } from './signing.ts';
import { firstEpochAfter } from './site-events.ts';

type Of<K extends LedgerEvent['kind']> = Extract<LedgerEvent, { readonly kind: K }>;
type ArrivalEvent = Of<'prepare' | 'ready' | 'abort'>;

/** Returns the refusal if this VM cannot be live-migrated to another site, or null. */
export function refusedDeparture({ record, event }: VmCase<Of<'prepare'>>): Decision | null {
  const { site, spec } = record.entry;
  if (site === undefined) {
    return refused(record, 'ownership/refused', 'the VM has no recovery sites');
  }
  return !event.postCopyAllowed && outlivesItsHost(spec) ? null : refused(
    record, 'ownership/refused', 'only what has all disks on volume servers moves to another site, '
      + 'and not by post-copy');
}

/** The source host requests the VM back; the group of sites decides with `given` or `cede`. */
export function decideRecall(context: VmCase<Of<'abort'>>): Decision {
  const { view, record, event } = context;
  return record.entry.isRecalled === true ? repeated(view, record) : decided(view, record, {
    vm: changedRecord(context, { isRecalled: true }, {}, event.reason),
  });
}

export const isOfArrival = (event: LedgerEvent): event is ArrivalEvent =>
  event.kind === 'prepare' || event.kind === 'ready' || event.kind === 'abort';

/** A VM of another site arrives at a local host, which proposes the events itself. */
export function decideArrival(context: VmCase<ArrivalEvent>): Decision {
  const { view, event, record, proposer } = context;
  const { entry } = record;
  const isSame = entry.migration === event.migration;
  if (event.kind === 'abort') {
    const isOver = entry.phase === 'owned' || !isSame;
    if (isOver) return repeated(view, record);
    // Once it is complete the group may have given it to this site.
    if (entry.arrival !== undefined && proposer.role !== 'ledger') {
      return wrongRole(record, proposer, event, 'the ledger itself');
    }
    return decided(view, record, {
      vm: changedRecord(context, { phase: 'owned', arrival: undefined }, {}, event.reason) });
  }
  const host = proposingHost(proposer);
  const target = event.kind === 'prepare' ? event.target : entry.target;
  if (host === null || host !== target) return wrongRole(record, proposer, event, `host/${target}`);
  if (event.kind === 'ready') return decideArrived(context as VmCase<Of<'ready'>>);
  if (entry.epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (isSame && entry.phase === 'preparing' && entry.target === host) return repeated(view, record);
  if (entry.arrival !== undefined) {
    return refused(record, 'migration/open', `${entry.migration} has brought it already`);
  }
  if (isSame || parseMigrationId(event.migration)?.vm !== event.vm) {
    return refused(
      record, 'ownership/refused', `${event.migration} has ended, or is of another VM`);
  }
  if (event.siteEpoch === undefined) {
    return refused(record, 'input/invalid', 'the source site\'s epoch is missing');
  }
  return refusedHost(context, host) ?? decided(view, record, {
    vm: changedRecord(context, {
      phase: 'preparing', migration: event.migration, target: host, quiesced: null, ready: null,
      postCopyAllowed: false, commitDelegated: true, far: undefined, isRecalled: undefined,
      siteEpoch: event.siteEpoch, offline: undefined,
    }),
  });
}

/** The VM has arrived completely; from now on the ledger claims it, even after a crash. */
function decideArrived(context: VmCase<Of<'ready'>>): Decision {
  const { view, event, record, checks } = context;
  const { entry } = record;
  if (entry.phase !== 'preparing' || entry.migration !== event.migration) {
    return refused(record, 'ownership/refused', `${event.migration} is not open`);
  }
  const [known, shown] = [[entry.ready, entry.arrival], [event.record, event.arrival]];
  if (canonicalJson(known) === canonicalJson(shown)) {
    return repeated(view, record);
  }
  const publicKeyPem = view.host(entry.target!)?.publicKeyPem;
  const isWhole = event.arrival !== undefined && entry.arrival === undefined
    && event.record.migration === event.migration && event.record.missingPageCount === 0;
  if (!isWhole || publicKeyPem === undefined
    || !checks.transferRecord(event.record, publicKeyPem)) {
    return refused(record, 'ownership/refused', `that does not show that it is at ${entry.target}`);
  }
  return decided(view, record, {
    vm: changedRecord(context, { ready: event.record, arrival: event.arrival }) });
}

/** Records that the group gave the VM to this site, or back to it, in a migration. */
export function decideGiven(context: VmCase<Of<'given'>>): Decision {
  const { view, event, record, proposer, now } = context;
  const { entry, move } = record;
  if (proposer.role !== 'ledger') return wrongRole(record, proposer, event, 'the ledger itself');
  if (entry.site?.epoch === event.site.epoch && entry.owner !== null) return repeated(view, record);
  if (entry.epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (entry.site?.vm !== event.site.vm || event.site.epoch <= entry.site.epoch) {
    return refused(record, 'ownership/refused', `it is not given as ${event.site.vm}`);
  }
  const epoch = firstEpochAfter(entry.epoch, event.site, view);
  const lease = leaseFrom(event.vm, now);
  if (isLeaving(entry) && move !== null) {
    const ended = endMigration(move, 'aborted');
    // The image stays the last one that has run.
    return decided(view, record, { ended, lease, vm: changedRecord(
      context, { phase: 'owned', epoch, site: event.site, isRecalled: undefined },
      { ...nextEpoch(record, 'revert').rest, move: ended }) });
  }
  const { arrival, migration, target } = entry;
  if (!isElsewhere(entry) || arrival === undefined || migration === null || target === null) {
    return refused(record, 'ownership/refused', 'no migration has brought it here');
  }
  // Commit and Started in one: nothing is reverted between sites.
  return decided(view, record, { lease, vm: changedRecord(context, {
    phase: 'unsettled', epoch, owner: target, previous: null, diskHolder: target, site: event.site,
    desired: 'running', lastStarted: epoch, startedBefore: 0, startedBy: arrival.incarnation,
    arrival: undefined,
  }, { ...nextEpoch(record, 'commit').rest, move: {
    // No host of this ledger was its source.
    migration, vm: event.vm, epoch: epoch - 1, source: target, target, decision: 'commit',
    end: null, quiescedAtMs: null, startedAtMs: now.wallMs, declinedBy: null,
  } }) });
}
