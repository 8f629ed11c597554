/**
 * Failover activities of the control worker: target selection and the proposal. The ledger, or the
 * site group, decides whether the old owner is fenced.
 */
import { CodedError } from '../contracts/failures.ts';
import type { GoneVm, HostFailoverActivities } from '../contracts/host-failover.ts';
import { siteEpochOf } from '../contracts/epoch.ts';
import type { HostName, SiteName } from '../contracts/identity.ts';
import { timing } from '../contracts/limits.ts';
import type { HostView, Ledger, VmEntry } from '../contracts/ownership.ts';
import type { PlacementHost } from '../contracts/placement.ts';
import { outlivesItsHost } from '../contracts/runner.ts';
import type { LifecycleControlActivities } from '../contracts/vm-lifecycle.ts';
import { hostKey } from '../contracts/vm-index/query.ts';
import { readFleet, readFleetAround } from '../placement/fleet-reads.ts';
import { placementHosts, placementVm } from '../placement/fleet.ts';
import { placeVms } from '../placement/place.ts';
import { LedgerSteps } from './ledger-steps.ts';
import type { SiteSteps } from './site-steps.ts';

export type FailoverActivities = Pick<
  LifecycleControlActivities, 'planFailover' | 'proposeFailover'
>;

const isHeard = ({ silentForMs }: HostView): boolean => silentForMs <= timing.failoverSilentMsMin;

/** The hosts that are heard from. A silent one stays, as silent, if rules must see its VMs. */
const survivors = (hosts: readonly HostView[], entries: readonly VmEntry[]): PlacementHost[] =>
  placementHosts(hosts, entries).map((host, at) => ({ ...host, silent: !isHeard(hosts[at]!) }))
    .filter(({ silent, residents = [], otherSpare }) =>
      !silent || residents.length > 0 || otherSpare !== undefined);

/**
 * The VM and its host's other VMs with automatic failover, by name. Their parallel runs all compute
 * this same placement; alone, each would choose the emptiest host. Pure.
 */
const placedTogether = (entry: VmEntry, entries: readonly VmEntry[]): readonly VmEntry[] => [
  entry,
  ...entries.filter(({ vm, owner, phase, desired, spec }) => vm !== entry.vm
    && owner === entry.owner && phase !== 'absent' && desired === 'running'
    && spec.failover === 'automatic' && outlivesItsHost(spec)),
].toSorted((a, b) => (a.vm < b.vm ? -1 : 1));

export interface FailoverParties {
  readonly ledger: Ledger;
  readonly sites: SiteSteps;
}

export function failoverSteps({ ledger, sites }: FailoverParties): FailoverActivities {
  const steps = new LedgerSteps(ledger);
  return {
    planFailover: async ({ vm, epoch, to }) => {
      const entry = await steps.entry(vm);
      const { spec, owner } = entry;
      // The epoch that was to end has ended: what is left is that its owner of now runs it.
      if (entry.epoch > epoch) return { to: steps.owner(entry), spec, decidedEpoch: entry.epoch };
      if (entry.desired !== 'running') {
        throw new CodedError('vm/not-running', `${vm} is to be stopped`);
      }
      if (!outlivesItsHost(spec)) {
        throw new CodedError('preflight/local-disk', `${vm} waits for ${entry.diskHolder}`);
      }
      const { hosts, entries } = await (to === null && owner !== null
        ? readFleetAround(ledger, [hostKey(owner)]) : readFleet(ledger, [spec]));
      const { moves, unplaced } = placeVms({
        vms: (to === null ? placedTogether(entry, entries) : [entry]).map(placementVm),
        hosts: survivors(hosts, entries), targets: to === null ? null : [to],
      });
      const move = moves.find((one) => one.vm === vm);
      if (move === undefined) {
        const refusals = unplaced.filter((one) => one.vm === vm).flatMap((one) => one.refusals)
          .map(({ host, detail }) => `${host}: ${detail}`);
        throw new CodedError(
          'evacuation/no-target', refusals.join('; ') || (to === null ? 'no host is heard from'
            : to === owner ? `${vm} is ${to}'s already` : `${to} is not heard from`));
      }
      const silentForMs = hosts.find(({ facts }) => facts.name === owner)?.silentForMs;
      return {
        to: move.target, spec, decidedEpoch: null,
        ...(silentForMs === undefined ? {} : { silentForMs }),
      };
    },
    proposeFailover: async ({ vm, epoch, to, fenceProof, fencedHost }) => {
      const back = fencedHost === undefined ? undefined
        : (await ledger.listHosts()).find((one) => one.facts.name === fencedHost && isHeard(one));
      if (back !== undefined) {
        throw new CodedError('host/alive', `${fencedHost} is back since it was said to be fenced`);
      }
      const entry = await steps.entry(vm);
      if (entry.owner === null) {
        if (fenceProof !== null) {
          throw new CodedError('input/invalid', 'the group of sites believes no fence proof');
        }
        const { spec, site: had } = entry;
        if (had === undefined) throw new CodedError('vm/unknown', `${vm} has no owner`);
        // The group first, then the ledger.
        const site = await sites.takeOver(had);
        return steps.location(
          await steps.accepted(vm, { kind: 'create', vm, host: to, spec, site }));
      }
      // An earlier attempt has begun it here.
      if (siteEpochOf(entry.epoch) > siteEpochOf(epoch)) return steps.location(entry);
      return steps.location(
        await steps.accepted(vm, { kind: 'failover', vm, epoch, to, fenceProof }));
    },
  };
}

/** The entry as a VM of the failed host; empty if it is not one or already runs elsewhere. */
function goneVm(host: HostName, entry: VmEntry): GoneVm[] {
  const { owner, previous, phase, epoch, desired, lastStarted, spec } = entry;
  if (owner === null || phase === 'absent' || desired !== 'running') return [];
  const vm = { ...placementVm(entry), outlivesItsHost: outlivesItsHost(spec) };
  if (owner === host) return [{ ...vm, epoch, decided: null }];
  const isToStart = previous === host && phase === 'owned' && lastStarted !== epoch;
  return isToStart && vm.outlivesItsHost ? [{ ...vm, epoch: epoch - 1, decided: owner }] : [];
}

/** A VM that this site expects to run, with the sites that have it in the group and may have it. */
interface ExpectedVm {
  readonly owner: SiteName;
  readonly at: SiteName;
  readonly vm: GoneVm;
}

async function expectedVms(
  entries: readonly VmEntry[], sites: SiteSteps,
): Promise<readonly ExpectedVm[]> {
  const found = await Promise.all(entries.map(async (entry) => {
    const { owner, site, desired, epoch } = entry;
    if (owner !== null || site === undefined || desired !== 'running') return [];
    const now = await sites.read(site.vm);
    const vm = { ...placementVm(entry), epoch, outlivesItsHost: true, decided: null };
    return now?.phase === 'owned'
      ? [{ owner: now.owner, at: now.offeredTo ?? now.owner, vm }] : [];
  }));
  return found.flat();
}

/** A VM that was taken over from another site and whose first start was interrupted. */
function begunVm(entry: VmEntry): GoneVm[] {
  const { owner, site, phase, epoch, desired, lastStarted } = entry;
  const isToStart = site !== undefined && owner !== null && phase === 'owned'
    && desired === 'running' && lastStarted === 0;
  return !isToStart ? []
    : [{ ...placementVm(entry), epoch: epoch - 1, outlivesItsHost: true, decided: owner }];
}

export function hostFailoverSteps({ ledger, sites }: FailoverParties): HostFailoverActivities {
  const steps = new LedgerSteps(ledger);
  return {
    surveyGoneHost: async ({ host }) => {
      const { hosts, entries } = await readFleetAround(ledger, [hostKey(host)]);
      const gone = hosts.find(({ facts }) => facts.name === host);
      if (gone === undefined) throw new CodedError('host/unknown', host);
      return {
        silentForMs: gone.silentForMs,
        vms: entries.flatMap((entry) => goneVm(host, entry)),
        hosts: survivors(hosts, entries),
      };
    },
    surveyGoneSite: async ({ site, offeredOnly }) => {
      const { hosts, entries } = await readFleetAround(ledger, ['site']);
      const expected = await expectedVms(entries, sites);
      const isTheirs = ({ at }: ExpectedVm): boolean => at === site;
      // What this site has been given already has only to start; what it has offered, and the other
      // one has not begun, it may take back at any time.
      const canBegin = (one: ExpectedVm): boolean => one.at === sites.name
        || (isTheirs(one) && (!offeredOnly || one.owner === sites.name));
      return {
        isOver: offeredOnly || !expected.some(isTheirs) || await sites.isOver(site),
        vms: [...expected.filter(canBegin).map(({ vm }) => vm), ...entries.flatMap(begunVm)],
        hosts: survivors(hosts, entries),
      };
    },
    findStarted: async ({ vm, epoch }) => {
      const entry = await steps.entry(vm);
      if (entry.epoch <= epoch) {
        throw new CodedError('ownership/lease', `${vm} is ${entry.owner ?? 'another site'}'s`);
      }
      if (entry.lastStarted !== entry.epoch) {
        throw new CodedError('host/unreachable', `${entry.owner} has not started ${vm} yet`);
      }
      return steps.location(entry);
    },
  };
}
