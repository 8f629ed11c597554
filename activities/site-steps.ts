/**
 * What the control worker asks of the group of sites, with its refusals as failures. The group
 * decides which site has a VM; which host of this one starts it is the ledger's matter.
 */
import { siteEpochMax } from '../contracts/epoch.ts';
import { CodedError } from '../contracts/failures.ts';
import { siteVm } from '../contracts/identity.ts';
import type { SiteName, SiteVm, VmName } from '../contracts/identity.ts';
import type { SiteTenure } from '../contracts/ownership.ts';
import type { OwnSite, SiteEntry, SiteEvent } from '../contracts/sites/ownership.ts';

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

  /** So many sites have seen its lease end that one of them is honest. */
  async isOver(site: SiteName): Promise<boolean> {
    return await this.#site.lapse(site) !== null;
  }

  /**
   * A VM that this site makes, and who may take it over; for a name that its ledger has not in use.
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
    const made = await this.#anew(vm, entry, recovery);
    const unknown = recovery.filter((site) => !made.recovery.includes(site));
    if (unknown.length === 0) return { vm, epoch: made.epoch };
    await this.delete(made);
    throw new CodedError('input/invalid', `no other site of the group: ${unknown.join(', ')}`);
  }

  async #anew(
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
   * The group's entry for a VM that only this site knows: this site's own, under a newer epoch than
   * `had`. Idempotent, also beside others: what they have brought in is never made anew. Failures:
   * vm/exists.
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
      : await this.#anew(own, knownAs === undefined ? known : await this.read(own), []);
    while (entry.epoch <= had) {
      entry = await this.#changed({ kind: 'abort', vm: entry.vm, epoch: entry.epoch });
    }
    return { vm: entry.vm, epoch: entry.epoch };
  }

  /** Number of the owner's last word on recovery sites. */
  async namingOf(vm: SiteVm): Promise<number> {
    return (await this.read(vm))?.naming?.number ?? 0;
  }

  /** Names who may take a VM over, as the next naming after that one. */
  protect(
    { vm, epoch }: SiteTenure, recovery: readonly SiteName[], naming: number,
  ): Promise<SiteEntry> {
    return this.#changed({ kind: 'protect', vm, epoch, recovery, naming });
  }

  /** Nobody may take it over from now on; answers the number of the naming that says so. */
  async unprotect(site: SiteTenure): Promise<number> {
    const entry = await this.read(site.vm);
    const naming = entry?.naming?.number ?? 0;
    const isSo = entry?.phase === 'owned' && entry.owner === this.name
      && entry.epoch === site.epoch && entry.offeredTo === undefined && entry.recovery.length === 0;
    if (isSo) return naming;
    await this.protect(site, [], naming);
    return naming + 1;
  }

  /** Failure: input/invalid, for a recovery site that is none, or that is proven to lie. */
  async requireHonest(recovery: readonly SiteName[]): Promise<void> {
    const { members } = await this.#site.look();
    for (const site of recovery) {
      const member = members.find(({ name }) => name === site);
      const why = member === undefined || site === this.name ? 'is no other site of the group'
        : member.isLiar ? 'is proven to lie: see `novacron site status`' : null;
      if (why !== null) throw new CodedError('input/invalid', `${site} ${why}`);
    }
  }

  /** Those that have said that they can begin it, the most trusted first; `input/invalid`: none. */
  async chooseRecovery(entry: SiteEntry | null): Promise<readonly SiteName[]> {
    const ready = entry?.standby?.filter(({ is }) => is === 'ready').map(({ site }) => site) ?? [];
    const chosen = (await this.#site.look()).members
      .filter(({ name, isLiar, standing }) =>
        ready.includes(name) && !isLiar && standing !== 'quarantined')
      .toSorted((a, b) => b.score - a.score).slice(0, recoveryCount).map(({ name }) => name);
    if (chosen.length > 0) return chosen;
    throw new CodedError('input/invalid', 'no other site has said that it can begin it: name some');
  }

  /**
   * Takes the VM of a site whose lease is over or that has offered it, or says that it is here
   * already, under a newer epoch than this site has had. Failures: ownership/lease, which is asked
   * again, ownership/refused (this site may not), vm/unknown.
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
   * Lets another site begin a VM that nobody runs here any more under this tenure. Idempotent. Only
   * that epoch is offered: under a newer one the VM may have begun here again.
   */
  async offer({ vm, epoch }: SiteTenure, target: SiteName): Promise<void> {
    const entry = await this.read(vm);
    if (entry?.phase !== 'owned') throw new CodedError('vm/unknown', `no site has ${vm}`);
    if (entry.offeredTo === target || entry.owner === target) return;
    if (entry.epoch !== epoch) {
      throw new CodedError('ownership/refused', `${entry.owner} has ${vm} anew since`);
    }
    await this.#changed({ kind: 'offer', vm, epoch, target });
  }

  /** Forgets a VM that this site has deleted; one that is another's by now is not an error. */
  async delete({ vm, epoch }: SiteTenure): Promise<void> {
    await this.#site.ask({ kind: 'delete', vm, epoch });
  }

  /** Refused means that something else came first, a renewal say: asked again it sees that. */
  async #changed(event: Extract<SiteEvent, { readonly vm: SiteVm }>): Promise<SiteEntry> {
    const { accepted, reason, entry } = (await this.#site.ask(event)).verdict;
    if (accepted && entry !== null) return entry;
    throw new CodedError('ownership/lease', `the group of sites: ${reason}`);
  }
}
