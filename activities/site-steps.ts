/**
 * Site group access for the control activities; refusals are thrown as coded failures. The group
 * decides which site owns a VM, and the ledger which host.
 */
import { siteEpochMax } from '../contracts/epoch.ts';
import { CodedError } from '../contracts/failures.ts';
import { siteVm } from '../contracts/identity.ts';
import type { SiteName, SiteVm, VmName } from '../contracts/identity.ts';
import type { SiteTenure } from '../contracts/ownership.ts';
import type { Alternative } from '../contracts/placement/advice.ts';
import type { OwnSite, SiteEntry, SiteEvent } from '../contracts/sites/ownership.ts';
import { rankSites } from '../placement/sites.ts';

/** Recovery sites that are chosen for a VM; people may name more. */
const recoveryCount = 2;

export class SiteSteps {
  readonly #own: OwnSite | null;

  /** Null where the configuration names no site. */
  constructor(own: OwnSite | null) {
    this.#own = own;
  }

  get #site(): OwnSite {
    if (this.#own !== null) return this.#own;
    throw new CodedError('input/invalid',
      'this site is in no group of sites: write `site` into the configuration of control');
  }

  /** Its entry in the group, null where it never was. */
  async read(vm: SiteVm): Promise<SiteEntry | null> {
    return (await this.#site.ask({ kind: 'read', vm })).verdict.entry;
  }

  get name(): SiteName {
    return this.#site.name;
  }

  /** True once enough sites have seen its lease expire to include an honest one. */
  async isOver(site: SiteName): Promise<boolean> {
    return await this.#site.lapse(site) !== null;
  }

  /**
   * Registers a new VM of this site and its recovery sites. The name must be unused in the ledger.
   * Idempotent. Failures: vm/exists, input/invalid (no such site).
   */
  async make(name: VmName, recovery: readonly SiteName[]): Promise<SiteTenure> {
    const vm = siteVm(this.name, name);
    const entry = await this.read(vm);
    if (entry?.phase === 'owned' && entry.owner === this.name) {
      const isSame = entry.offeredTo === undefined && entry.recovery.length === recovery.length
        && recovery.every((site) => entry.recovery.includes(site));
      if (isSame) return { vm, epoch: entry.epoch };
    }
    const made = await this.#recreate(vm, entry, recovery);
    const unknown = recovery.filter((site) => !made.recovery.includes(site));
    if (unknown.length === 0) return { vm, epoch: made.epoch };
    await this.delete(made);
    throw new CodedError('input/invalid', `no other site of the group: ${unknown.join(', ')}`);
  }

  async #recreate(
    vm: SiteVm, old: SiteEntry | null, recovery: readonly SiteName[],
  ): Promise<SiteEntry> {
    let epoch = old?.epoch ?? 0;
    if (old?.phase === 'owned') {
      if (old.owner !== this.name) throw new CodedError('vm/exists', `${old.owner} has ${vm}`);
      ({ epoch } = await this.#changed({ kind: 'delete', vm, epoch }));
    }
    return this.#changed({ kind: 'create', vm, epoch, recovery });
  }

  /**
   * Registers a VM that only this site knows, with an epoch above `had`. Idempotent, also under
   * concurrent calls: an entry that another call created is kept. Failure: vm/exists.
   */
  async enrol(
    name: VmName, { knownAs, had }: { readonly knownAs?: SiteVm | undefined; readonly had: number },
  ): Promise<SiteTenure> {
    const own = siteVm(this.name, name);
    const known = await this.read(knownAs ?? own);
    const isOurs = known?.phase === 'owned' && known.owner === this.name;
    // Made for recovery sites from the beginning, by one that was deleted and is not forgotten yet.
    const isLeft = isOurs && known.naming === undefined && known.recovery.length > 0;
    let entry = isOurs && !isLeft ? known
      : await this.#recreate(own, knownAs === undefined ? known : await this.read(own), []);
    while (entry.epoch <= had) {
      entry = await this.#changed({ kind: 'abort', vm: entry.vm, epoch: entry.epoch });
    }
    return { vm: entry.vm, epoch: entry.epoch };
  }

  /** Sequence number of the owner's last change of recovery sites. */
  async namingOf(vm: SiteVm): Promise<number> {
    return (await this.read(vm))?.naming?.number ?? 0;
  }

  /** Sets the recovery sites as the change that follows `naming`. */
  protect(
    { vm, epoch }: SiteTenure, recovery: readonly SiteName[], naming: number,
  ): Promise<SiteEntry> {
    return this.#changed({ kind: 'protect', vm, epoch, recovery, naming });
  }

  /** Removes all recovery sites; returns the sequence number of that change. */
  async unprotect(site: SiteTenure): Promise<number> {
    const entry = await this.read(site.vm);
    const naming = entry?.naming?.number ?? 0;
    const isSo = entry?.phase === 'owned' && entry.owner === this.name
      && entry.epoch === site.epoch && entry.offeredTo === undefined && entry.recovery.length === 0;
    if (isSo) return naming;
    await this.protect(site, [], naming);
    return naming + 1;
  }

  /** Throws input/invalid for a recovery site that is unknown or proven Byzantine. */
  async requireHonest(recovery: readonly SiteName[]): Promise<void> {
    const { members } = await this.#site.look();
    for (const site of recovery) {
      const member = members.find(({ name }) => name === site);
      const why = member === undefined || site === this.name ? 'is no other site of the group'
        : member.isLiar ? 'is proven Byzantine: see `novacron site status`' : null;
      if (why !== null) throw new CodedError('input/invalid', `${site} ${why}`);
    }
  }

  /** The other sites as places for that VM, most trusted first. */
  async rank(vm: SiteVm): Promise<readonly Alternative[]> {
    return rankSites(await this.#site.look(), await this.read(vm));
  }

  /** Sites that report ready, most trusted first. Throws input/invalid if there is none. */
  async chooseRecovery(entry: SiteEntry | null): Promise<readonly SiteName[]> {
    const chosen = rankSites(await this.#site.look(), entry)
      .filter(({ excludedBy }) => excludedBy === null).slice(0, recoveryCount)
      .map(({ name }) => name as SiteName);
    if (chosen.length > 0) return chosen;
    throw new CodedError('input/invalid', 'no other site reports that it can start it: name some');
  }

  /**
   * Takes over a VM that was offered, whose owner's lease has expired, or that this site already
   * owns, with an epoch above `had`. Failures: ownership/lease (retried), ownership/refused (not a
   * recovery site), vm/unknown.
   */
  async takeOver(had: SiteTenure): Promise<SiteTenure> {
    const { vm } = had;
    let { epoch } = await this.#taken(had);
    // Another VM may have had that name here, up to a higher epoch; see rollBack for the highest.
    while (epoch <= had.epoch && had.epoch < siteEpochMax) {
      ({ epoch } = await this.#changed({ kind: 'abort', vm, epoch }));
    }
    return { vm, epoch };
  }

  async #taken({ vm, epoch: had }: SiteTenure): Promise<SiteEntry> {
    const entry = await this.read(vm);
    if (entry?.phase !== 'owned') throw new CodedError('vm/unknown', `no site has ${vm}`);
    const { owner, epoch, recovery, offeredTo } = entry;
    if (owner === this.name) {
      return offeredTo === undefined && epoch > had
        ? entry : this.#changed({ kind: 'abort', vm, epoch });
    }
    if (offeredTo === this.name) return this.#changed({ kind: 'take', vm, epoch });
    if (!recovery.includes(this.name)) {
      throw new CodedError('ownership/refused', `${vm} may go to ${recovery.join(', ') || 'none'}`);
    }
    const lapse = await this.#site.lapse(owner);
    if (lapse === null) throw new CodedError('ownership/lease', `${owner} may have a lease`);
    return this.#changed({ kind: 'failover', vm, epoch, lapse });
  }

  /**
   * Offers a stopped VM to another site. Idempotent. Only this epoch is offered: under a newer one
   * the VM may have restarted here.
   */
  async offer({ vm, epoch }: SiteTenure, target: SiteName): Promise<void> {
    const entry = await this.read(vm);
    if (entry?.phase !== 'owned') throw new CodedError('vm/unknown', `no site has ${vm}`);
    if (entry.offeredTo === target || entry.owner === target) return;
    if (entry.epoch !== epoch) {
      throw new CodedError('ownership/refused', `${entry.owner} has ${vm} under a newer epoch`);
    }
    await this.#changed({ kind: 'offer', vm, epoch, target });
  }

  /** Forgets a VM that this site has deleted; one that is another's by now is not an error. */
  async delete({ vm, epoch }: SiteTenure): Promise<void> {
    await this.#site.ask({ kind: 'delete', vm, epoch });
  }

  /** Submits an event. A refusal means that another event came first, so it is retryable. */
  async #changed(event: Extract<SiteEvent, { readonly vm: SiteVm }>): Promise<SiteEntry> {
    const { accepted, reason, entry } = (await this.#site.ask(event)).verdict;
    if (accepted && entry !== null) return entry;
    throw new CodedError('ownership/lease', `the group of sites: ${reason}`);
  }
}
