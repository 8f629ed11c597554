/**
 * The replicated state machine of which site owns which VM. A change leaves the VM with the
 * proposing site, so no site can make another start a VM. It needs the owner's event or signature,
 * or the owner's silence if it has named recovery sites, so no site can make another stop or delete
 * one.
 *
 * It reads no clock. Sites that have waited sign that a lease has expired (site-lapses.ts); leases
 * are only counted, and a renewal voids earlier signatures. All sites must reach the same verdicts,
 * so no text here may depend on a library's version.
 */
import { z } from 'zod';
import { siteEpochMax } from '../../../contracts/epoch.ts';
import { isSiteName, parseSiteVm } from '../../../contracts/identity.ts';
import type { SiteName, SiteVm } from '../../../contracts/identity.ts';
import type {
  SiteEntry, SiteEvent, SiteSwitchover, SiteLapse, SiteStanding, SiteVerdict,
} from '../../../contracts/sites/ownership.ts';
import { standbys } from '../../../contracts/sites/ownership.ts';
import { liarCountMax } from '../pbft/certificates.ts';
import { pbftLimits } from '../pbft/limits.ts';
import type { SignatureChecks } from '../pbft/messages.ts';
import type { Place, Replicated } from '../pbft/state.ts';

/**
 * Names that a site may use up, those of deleted VMs included: with ten sites and the longest names
 * the whole table is 14 MB, which is copied at each checkpoint.
 */
export const namesOfSiteMax = 10_000;

/** A site's place in a snapshot is one character. */
const placeBase = 36;

/** VMs per `look` event: their names must fit one operation of the group. */
export const lookedAtMax = 48;

const vm = z.custom<SiteVm>((value) => typeof value === 'string' && parseSiteVm(value) !== null);
const site = z.custom<SiteName>((value) => typeof value === 'string' && isSiteName(value));
const count = z.int().min(0);
const ofEpoch = { vm, epoch: count.max(siteEpochMax - 1) };
const digest = z.string().regex(/^[0-9a-f]{64}$/);
const siteList = z.array(site).max(pbftLimits.memberCountMax);
const lapse = z.strictObject({
  site, lease: count, signatures: z.array(z.strictObject({
    member: count, signature: z.string().max(100) })).max(pbftLimits.memberCountMax),
});
const eventSchema: z.ZodType<SiteEvent> = z.discriminatedUnion('kind', [
  z.strictObject({ kind: z.literal('read'), vm }),
  z.strictObject({ kind: z.literal('look'), vms: z.array(vm).max(lookedAtMax) }),
  z.strictObject({
    kind: z.literal('renew'), lostCount: count, nonce: z.string().regex(/^[0-9a-f]{16}$/),
  }),
  z.strictObject({
    kind: z.literal('create'), ...ofEpoch, recovery: siteList.exactOptional(),
  }),
  z.strictObject({ kind: z.literal('protect'), ...ofEpoch, recovery: siteList, naming: count }),
  z.strictObject({ kind: z.literal('standby'), vm, is: z.enum(standbys) }),
  z.strictObject({ kind: z.literal('failover'), ...ofEpoch, lapse }),
  z.strictObject({
    kind: z.literal('commit'), ...ofEpoch,
    digest, quiesced: z.string().max(100),
  }),
  z.strictObject({ kind: z.literal('offer'), ...ofEpoch, target: site }),
  z.strictObject({ kind: z.literal('take'), ...ofEpoch }),
  z.strictObject({ kind: z.literal('abort'), ...ofEpoch }),
  z.strictObject({ kind: z.literal('delete'), ...ofEpoch }),
]);

export const parseSiteEvent = (value: unknown): SiteEvent | null =>
  eventSchema.safeParse(value).data ?? null;

/** An event as an operation of the group; null for anything else. */
function eventOf(operation: string): SiteEvent | null {
  try {
    return parseSiteEvent(JSON.parse(operation));
  } catch {
    return null;
  }
}

const switchoverSchema: z.ZodType<SiteSwitchover> = z.strictObject({
  ...ofEpoch, digest, target: site,
});

export const parseSwitchover = (value: unknown): SiteSwitchover | null =>
  switchoverSchema.safeParse(value).data ?? null;

/** The text that the owner signs; the next change of the entry voids it. */
export const quiescedText = ({ vm: of, epoch, target, digest }: SiteSwitchover): string =>
  `quiesced ${of} ${epoch} ${target} ${digest}`;

/** The text that sites sign when they have seen a lease expire. */
export const lapseText = ({ site: of, lease }: Pick<SiteLapse, 'site' | 'lease'>): string =>
  `lapsed ${of} ${lease}`;

type Of<K extends SiteEvent['kind']> = Extract<SiteEvent, { readonly kind: K }>;
type VmEvent = Exclude<SiteEvent, Of<'read' | 'look' | 'renew' | 'protect' | 'standby'>>;

export interface SiteTableOptions {
  /** By member. */
  readonly sites: readonly SiteName[];
  readonly signatures: Pick<SignatureChecks, 'verifies'>;
}

export class SiteTable implements Replicated {
  private readonly options: SiteTableOptions;
  private readonly entries = new Map<SiteVm, SiteEntry>();
  private readonly nameCounts = new Map<SiteName, number>();
  private readonly standings = new Map<SiteName, SiteStanding>();

  constructor(options: SiteTableOptions) {
    this.options = options;
  }

  standingOf(name: SiteName): SiteStanding {
    return this.standings.get(name) ?? { lease: 0, lostCount: 0 };
  }

  execute(operation: string, { member }: Pick<Place, 'member'>): string {
    return JSON.stringify(this.judge(eventOf(operation), this.options.sites[member]));
  }

  private judge(event: SiteEvent | null, proposer: SiteName | undefined): SiteVerdict {
    if (event === null || proposer === undefined) {
      return { accepted: false, reason: 'this is no event', entry: null };
    }
    if (event.kind === 'look') return this.look(event.vms, proposer);
    if (event.kind === 'renew') return this.renew(event.lostCount, proposer);
    const entry = this.entries.get(event.vm) ?? null;
    if (event.kind === 'read') return { accepted: true, reason: null, entry };
    if (event.kind === 'protect') return this.protect(event, entry, proposer);
    if (event.kind === 'standby') return this.hearStandby(event, entry, proposer);
    const reason = this.obstacleTo(event, entry, proposer);
    if (reason !== null) return { accepted: false, reason, entry };
    const next: SiteEntry = {
      vm: event.vm, epoch: event.epoch + 1, owner: proposer,
      phase: event.kind === 'delete' ? 'absent' : 'owned',
      recovery: event.kind === 'create' ? this.named(event.recovery, proposer)
        : recoveryAfter(entry, proposer),
      ...(event.kind === 'offer' ? { offeredTo: event.target } : {}),
      ...(event.kind === 'create' || event.kind === 'delete' ? {} : kept(entry, proposer)),
    };
    if (entry?.phase === 'owned' && entry.owner !== proposer) this.countLoss(entry.owner);
    return this.changed(next);
  }

  private look(vms: readonly SiteVm[], proposer: SiteName): SiteVerdict {
    const epochs = vms.map((name) => {
      const entry = this.entries.get(name);
      if (entry === undefined) return null;
      const isKept = entry.phase === 'owned' && entry.owner === proposer
        && entry.offeredTo === undefined;
      return isKept ? entry.epoch : 0;
    });
    const said = vms.map((name) =>
      this.entries.get(name)?.standby?.find(({ site: by }) => by === proposer)?.is ?? null);
    const standing = this.standingOf(proposer);
    return { accepted: true, reason: null, entry: null, standing, epochs, standbys: said };
  }

  /** Nobody else's host gets anything by it: the epoch stays. */
  private protect(
    { epoch, recovery, naming }: Of<'protect'>, entry: SiteEntry | null, proposer: SiteName,
  ): SiteVerdict {
    const refused = (reason: string): SiteVerdict => ({ accepted: false, reason, entry });
    if (entry?.phase !== 'owned') return refused('there is no such VM');
    if (entry.owner !== proposer) return refused(`${entry.owner} owns it`);
    if (entry.epoch !== epoch) return refused(`its epoch is ${entry.epoch}`);
    if (entry.offeredTo !== undefined) return refused(`${entry.offeredTo} may begin it`);
    const number = entry.naming?.number ?? 0;
    if (number !== naming) return refused(`its recovery sites were named ${number} times`);
    const { lease } = this.standingOf(proposer);
    return this.changed({ ...entry, recovery: this.named(recovery, proposer),
      naming: { number: number + 1, lease } });
  }

  private hearStandby(
    { is }: Of<'standby'>, entry: SiteEntry | null, proposer: SiteName,
  ): SiteVerdict {
    if (entry?.phase !== 'owned' || entry.owner === proposer) {
      return { accepted: false, reason: 'no other site has it', entry };
    }
    const said = entry.standby ?? [];
    return this.changed({ ...entry, standby: this.options.sites.flatMap((name) =>
      (name === proposer ? { site: name, is } : said.find((one) => one.site === name) ?? [])) });
  }

  private changed(
    { vm: of, epoch, owner, phase, recovery, ...more }: SiteEntry,
  ): SiteVerdict {
    const { offeredTo, standby, naming } = more;
    // Always in this order: every site has to answer in the same words.
    const entry = {
      vm: of, epoch, owner, phase, recovery, ...(offeredTo === undefined ? {} : { offeredTo }),
      ...(standby === undefined ? {} : { standby }), ...(naming === undefined ? {} : { naming }),
    };
    this.set(entry);
    return { accepted: true, reason: null, entry };
  }

  /** Who does not know yet what it has lost would let its hosts go on with it. */
  private renew(lostCount: number, proposer: SiteName): SiteVerdict {
    const standing = this.standingOf(proposer);
    if (lostCount !== standing.lostCount) {
      return { accepted: false, reason: 'it has lost VMs since', entry: null, standing };
    }
    const next = { ...standing, lease: standing.lease + 1 };
    this.standings.set(proposer, next);
    return { accepted: true, reason: null, entry: null, standing: next };
  }

  private countLoss(owner: SiteName): void {
    const standing = this.standingOf(owner);
    this.standings.set(owner, { ...standing, lostCount: standing.lostCount + 1 });
  }

  /** In the order of the members, once each: equal lists are equal states. */
  private named(names: readonly SiteName[] = [], owner: SiteName): readonly SiteName[] {
    return this.options.sites.filter((name) => names.includes(name) && name !== owner);
  }

  private obstacleTo(
    event: VmEvent, entry: SiteEntry | null, proposer: SiteName,
  ): string | null {
    const epoch = entry?.epoch ?? 0;
    if (event.epoch !== epoch) return `its epoch is ${epoch}`;
    if (event.kind === 'create') return this.obstacleToName(event.vm, entry, proposer);
    if (entry?.phase !== 'owned') return 'there is no such VM';
    const { owner, offeredTo } = entry;
    if (event.kind === 'abort' || event.kind === 'delete' || event.kind === 'offer') {
      if (owner !== proposer) return `${owner} owns it`;
      return event.kind !== 'offer' || this.options.sites.includes(event.target)
        ? null : `there is no site ${event.target}`;
    }
    if (owner === proposer) return 'it is there already';
    if (event.kind === 'take') return offeredTo === proposer ? null : `${owner} keeps it`;
    if (event.kind === 'failover') return this.obstacleToFailover(event.lapse, entry, proposer);
    const { sites, signatures } = this.options;
    const text = quiescedText({ ...event, target: proposer });
    return signatures.verifies(sites.indexOf(owner), text, event.quiesced)
      ? null : `${owner} has not signed that`;
  }

  private obstacleToFailover(
    of: SiteLapse, { owner, recovery, naming }: SiteEntry, proposer: SiteName,
  ): string | null {
    if (!recovery.includes(proposer)) return `${owner} has not named ${proposer} for it`;
    const { lease } = this.standingOf(owner);
    // Without a lease nothing at that site ends by itself.
    if (lease === 0) return `${owner} has never had a lease`;
    if (of.site !== owner || of.lease !== lease) return `${owner} has lease ${lease}`;
    // Its hosts may have leases from before this one that do not end with it.
    if (lease <= (naming?.lease ?? 0)) return `${owner} had no lease since it named ${proposer}`;
    const { sites, signatures } = this.options;
    const signers = new Set(of.signatures.filter(({ member, signature }) =>
      member < sites.length && signatures.verifies(member, lapseText(of), signature))
      .map(({ member }) => member));
    return signers.size > liarCountMax(sites.length) ? null
      : `too few have seen lease ${lease} end`;
  }

  private obstacleToName(
    name: SiteVm, entry: SiteEntry | null, proposer: SiteName,
  ): string | null {
    const maker = parseSiteVm(name)?.maker;
    if (maker !== proposer) return `only ${maker} makes VMs of that name`;
    if (entry?.phase === 'owned') return 'it exists';
    const isFull = entry === null && (this.nameCounts.get(maker) ?? 0) >= namesOfSiteMax;
    return isFull ? `${maker} has used ${namesOfSiteMax} names` : null;
  }

  private set(entry: SiteEntry): void {
    const maker = parseSiteVm(entry.vm)?.maker;
    if (maker !== undefined && !this.entries.has(entry.vm)) {
      this.nameCounts.set(maker, (this.nameCounts.get(maker) ?? 0) + 1);
    }
    this.entries.set(entry.vm, entry);
  }

  /**
   * A line a site that has a standing, in the order of the members, then one a VM, in the order in
   * which they came; JSON would double with each envelope.
   */
  snapshot(): string {
    const { sites } = this.options;
    const standings = sites.flatMap((name) => {
      const standing = this.standings.get(name);
      return standing === undefined ? [] : [`${name} ${standing.lease} ${standing.lostCount}`];
    });
    const placesOf = (names: readonly SiteName[]): string =>
      names.map((name) => sites.indexOf(name).toString(placeBase)).join('');
    return [...standings, ...[...this.entries.values()]
      .map(({ vm: of, epoch, owner, phase, recovery, offeredTo, standby, naming }) => [
        of, epoch, owner, phase, placesOf(recovery),
        placesOf(offeredTo === undefined ? [] : [offeredTo]),
        standby?.map((one) => placesOf([one.site]) + standbys.indexOf(one.is)).join('') ?? '',
        naming === undefined ? '' : `${naming.number}:${naming.lease}`,
      ].join(' ').trimEnd())].join('\n');
  }

  restore(snapshot: string): void {
    this.entries.clear();
    this.nameCounts.clear();
    this.standings.clear();
    for (const line of snapshot.split('\n').filter((one) => one !== '')) {
      const [of = '', second = '', third = '', phase = '', recovery = '', offeredTo = '',
        standby = '', naming = ''] = line.split(' ');
      if (!of.includes('/')) {
        this.standings.set(of as SiteName, { lease: Number(second), lostCount: Number(third) });
        continue;
      }
      const namesAt = (places: string): SiteName[] =>
        places.split('').flatMap((place) =>
          this.options.sites[Number.parseInt(place, placeBase)] ?? []);
      const [target] = namesAt(offeredTo);
      this.set({
        vm: of as SiteVm, epoch: Number(second), owner: third as SiteName,
        phase: phase as SiteEntry['phase'], recovery: namesAt(recovery),
        ...(target === undefined ? {} : { offeredTo: target }),
        ...(standby === '' ? {} : { standby: (standby.match(/../g) ?? []).flatMap((word) =>
          namesAt(word.slice(0, 1)).map((by) => ({ site: by, is: standbys[Number(word[1])]! }))) }),
        ...(naming === '' ? {} : { naming: namingOf(naming) }),
      });
    }
  }
}

function namingOf(text: string): NonNullable<SiteEntry['naming']> {
  const [number, lease] = text.split(':').map(Number);
  return { number: number ?? 0, lease: lease ?? 0 };
}

/** What outlives a change: at a new owner hosts have had the VM under its leases only. */
function kept(
  entry: SiteEntry | null, owner: SiteName,
): Pick<SiteEntry, 'naming' | 'standby'> {
  const { naming, standby = [] } = entry ?? {};
  const others = standby.filter((one) => one.site !== owner);
  return {
    ...(others.length === 0 ? {} : { standby: others }),
    ...(naming === undefined ? {}
      : { naming: { ...naming, ...(entry?.owner === owner ? {} : { lease: 0 }) } }),
  };
}

/** The sites that a VM may be at stay the same; one that it is handed to joins them. */
function recoveryAfter(entry: SiteEntry | null, owner: SiteName): readonly SiteName[] {
  if (entry === null || entry.owner === owner || entry.recovery.length === 0) {
    return entry?.recovery ?? [];
  }
  return [...entry.recovery.filter((name) => name !== owner), entry.owner];
}
