/**
 * Rules for VMs that other sites may take over. The group of sites decides whether this site owns
 * such a VM (../group/sites/site-ownership.ts); the ledger grants its hosts no more than the site
 * has.
 */
import { firstEpochOf, siteEpochMax, siteEpochOf } from '../../contracts/epoch.ts';
import { timing } from '../../contracts/limits.ts';
import type { LedgerEvent, SiteTenure } from '../../contracts/ownership.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { outlivesItsHost } from '../../contracts/runner.ts';
import type { Circumstances, Decision, VmCase } from './decision.ts';
import {
  changedRecord, decided, firstRecord, isElsewhere, lastEpochOf, moveAfterEpochChange, refused,
  refusedName, repeated, wrongEpoch, wrongRole,
} from './decision.ts';
import { hasLeaseRunOut } from './leases.ts';
import { canonicalJson } from './signing.ts';
import type { LedgerView, VmRecord } from './state.ts';

type Created = Extract<LedgerEvent, { readonly kind: 'create' }>;

/** Refuses a VM that can't begin here under that tenure, or not yet; null when it can. */
export function refusedTenure(
  view: LedgerView, { vm, site, spec }: Created, circumstances: Circumstances,
): Decision | null {
  const old = view.vm(vm);
  // What this site had under an older epoch may still run, until the leases that it gave are over.
  if (old?.entry.phase === 'owned' && !hasLeaseRunOut(view, vm, circumstances)) {
    return refused(old, 'ownership/lease', 'a host of this site may have a lease from before');
  }
  if (site === undefined) return null;
  if (old !== undefined && siteEpochOf(old.entry.epoch) >= site.epoch) {
    return refused(old, 'ownership/refused', `${site.vm} has had that epoch here`);
  }
  return refusedSpec(old, spec);
}

/** Keeps the spec of a VM that another site has, so that this one can take it over. */
export function decideExpect(
  view: LedgerView, event: Extract<LedgerEvent, { readonly kind: 'expect' }>,
  circumstances: Circumstances,
): Decision {
  const { proposer } = circumstances;
  const old = view.vm(event.vm);
  if (proposer.role !== 'control' && proposer.role !== 'operator') {
    return wrongRole(old, proposer, event, 'control or an operator');
  }
  if (old !== undefined && old.entry.phase !== 'absent') {
    const same = isElsewhere(old.entry) && old.entry.site?.vm === event.of
      && canonicalJson(old.entry.spec) === canonicalJson(event.spec);
    return same ? repeated(view, old) : refused(old, 'vm/exists', event.vm);
  }
  // What is expected is nowhere here, so that it may be offered to others.
  if (old !== undefined && old.entry.lastStarted > 0
    && !hasLeaseRunOut(view, event.vm, circumstances)) {
    return refused(old, 'ownership/lease', 'a host of this site may have a lease from before');
  }
  const refusal = refusedName(view, event, circumstances) ?? refusedSpec(old, event.spec);
  return refusal ?? decided(view, old, {
    vm: firstRecord(old, event, circumstances, {
      epoch: lastEpochOf(view, event.vm), owner: null, diskHolder: null, desired: 'running',
      // It may have been here before: then it comes back under a newer one.
      site: {
        vm: event.of,
        epoch: view.epochFloor > 0 ? siteEpochMax : siteEpochOf(old?.entry.epoch ?? 0),
      },
    }),
  });
}

/** It has to be bound to a lease, and startable without anything that only one site has. */
const refusedSpec = (old: VmRecord | undefined, spec: VmSpec): Decision | null =>
  (spec.failover === 'automatic' && outlivesItsHost(spec) ? null
    : refused(old, 'ownership/refused', 'other sites can take over only what has failover: '
      + 'automatic, all disks on volume servers, and no UEFI variables'));

export const firstEpochAfter = (
  epoch: number, site: SiteTenure | undefined, { epochFloor }: Pick<LedgerView, 'epochFloor'>,
): number => (site === undefined ? epoch + 1
  : Math.max(epoch + 1, firstEpochOf(site.epoch) + epochFloor));

/** How long a host's lease may be, ms: never longer than that of the site. */
export const leaseMsOf = (
  { site }: VmRecord['entry'], { leaseTtlMs, siteLeaseMs }: Circumstances,
): number => Math.min(leaseTtlMs ?? timing.leaseTtlMs,
  site === undefined ? Infinity : Math.floor(siteLeaseMs?.(site) ?? 0));

/**
 * Releases a VM to another site: the ledger has learnt of a newer decision of the group of sites,
 * or control gives up a VM that no local host can still run.
 */
export function decideCede(
  context: VmCase<Extract<LedgerEvent, { readonly kind: 'cede' }>>,
): Decision {
  const { view, event, record, proposer } = context;
  const { entry } = record;
  const isGiven = proposer.role === 'control';
  if (proposer.role !== 'ledger' && !isGiven) return wrongRole(record, proposer, event, 'control');
  if (entry.epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (isGiven && (entry.phase !== 'owned' || entry.desired !== 'stopped')) {
    return refused(record, 'ownership/refused', 'it is not to be stopped');
  }
  if (isGiven && !hasLeaseRunOut(view, event.vm, context)) {
    return refused(record, 'ownership/lease', `${entry.owner} may have a lease`);
  }
  if (entry.site === undefined) {
    return refused(record, 'ownership/refused', 'no other site knows it');
  }
  const ended = moveAfterEpochChange(record);
  return decided(view, record, {
    vm: changedRecord(context, {
      phase: 'owned', owner: null, previous: entry.owner,
      // Another site runs what it has: when it comes back it is to run here, too.
      desired: 'running',
    }, { move: ended ?? record.move }, isGiven ? undefined
      : `${entry.site.vm} is not this site's under that epoch`),
    ended,
  });
}

/**
 * Adds a running VM to the group of sites or removes it (docs/models/VmShared.tla). `naming` keeps
 * a late request from undoing a newer one.
 */
export function decideShare(
  context: VmCase<Extract<LedgerEvent, { readonly kind: 'share' }>>,
): Decision {
  const { view, event, record, proposer, siteLeaseMs } = context;
  const { phase, epoch, site, spec, naming = 0 } = record.entry;
  if (proposer.role !== 'control') return wrongRole(record, proposer, event, 'control');
  if (epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (phase !== 'owned') return refused(record, 'migration/open', 'the VM is being migrated');
  if (event.site === null) {
    if (site === undefined) return repeated(view, record);
    return naming > event.naming
      ? refused(record, 'ownership/refused', 'recovery sites are being changed')
      : decided(view, record, {
        vm: changedRecord(context, { site: undefined, naming: undefined, knownAs: site.vm }) });
  }
  if (siteLeaseMs === undefined) {
    return refused(record, 'input/invalid', 'the configuration of the ledger names no `site`');
  }
  if (site !== undefined && canonicalJson(site) !== canonicalJson(event.site)) {
    return refused(record, 'ownership/refused', `other sites know it as ${site.vm}`);
  }
  if (site !== undefined && naming >= event.naming) return repeated(view, record);
  return refusedSpec(record, spec) ?? decided(view, record, {
    vm: changedRecord(context, { site: event.site, naming: Math.max(naming, event.naming) }) });
}
