/**
 * Site-level ownership of VMs, agreed among sites that need not trust each other: the site part of
 * the fencing token. Each site's ledger decides the host (ownership.ts).
 */
import type { SiteName, SiteVm } from '../identity.ts';
import type { SiteGroupView } from './group.ts';

/** The entry of one VM. Each change makes its epoch one higher. */
export interface SiteEntry {
  readonly vm: SiteVm;
  readonly epoch: number;
  /** Of a deleted VM the last one; it keeps its epoch. */
  readonly owner: SiteName;
  readonly phase: 'owned' | 'absent';
  /** Sites that may take it over once the owner's lease is over. */
  readonly recovery: readonly SiteName[];
  /** Site that may have it now: nobody runs it. The next change makes that void. */
  readonly offeredTo?: SiteName;
  /**
   * The owner's last change of recovery sites: its sequence number and the owner's lease at that
   * time. Only the expiry of a later lease allows a takeover. Absent if unchanged since creation.
   */
  readonly naming?: { readonly number: number; readonly lease: number };
  /** Readiness reported by other sites, in member order. */
  readonly standby?: readonly { readonly site: SiteName; readonly is: Standby }[];
}

/**
 * Whether a site could start another site's VM now: `ready`, or the resource that its hosts lack. A
 * site that reports nothing does not expect the VM.
 */
export const standbys = ['ready', 'no-room', 'no-segment', 'no-host'] as const;
export type Standby = (typeof standbys)[number];

/** The group's counters for a site, derived from the event order without a clock. */
export interface SiteStanding {
  /** Its leases so far: each renewal makes a new one, which ends those before. */
  readonly lease: number;
  /** How often a VM went from it to another site. */
  readonly lostCount: number;
}

/**
 * Proof of an expired lease: enough sites to include an honest one saw no renewal for longer than
 * the lease lasts.
 */
export interface SiteLapse {
  readonly site: SiteName;
  readonly lease: number;
  readonly signatures: readonly { readonly member: number; readonly signature: string }[];
}

interface OfEpoch {
  readonly vm: SiteVm;
  /** That of the entry which the proposer knows; 0 for a VM that never was. */
  readonly epoch: number;
}

/** A site's request to the group. None gives a VM to a site other than the proposer. */
export type SiteEvent =
  | { readonly kind: 'read'; readonly vm: SiteVm }
  /** Under which epoch the proposer owns each of them: `epochs`. */
  | { readonly kind: 'look'; readonly vms: readonly SiteVm[] }
  /**
   * A new lease for all VMs of the proposer, which it counts from before it asks. It is given to a
   * site only that has learnt of each VM that it has lost.
   */
  | {
      readonly kind: 'renew';
      /** Of the standing that the proposer had before it looked at its VMs. */
      readonly lostCount: number;
      /** 16 hex digits, never used before: an answer to an older request is none to this one. */
      readonly nonce: string;
    }
  | { readonly kind: 'create'; readonly recovery?: readonly SiteName[] } & OfEpoch
  /** These may take it over, and no others. Its epoch stays as it is: nobody else has it. */
  | {
      readonly kind: 'protect'; readonly recovery: readonly SiteName[];
      /** Number of the naming that the proposer knows; 0 for none. */
      readonly naming: number;
    } & OfEpoch
  /** Of a VM that another site has: whether the proposer could begin it. */
  | { readonly kind: 'standby'; readonly vm: SiteVm; readonly is: Standby }
  /** The owner's lease is over, and the proposer is among the VM's recovery sites. */
  | { readonly kind: 'failover'; readonly lapse: SiteLapse } & OfEpoch
  /** The owner runs it no more, and lets that site begin it. */
  | { readonly kind: 'offer'; readonly target: SiteName } & OfEpoch
  /** Accepts an offer to the proposer. */
  | { readonly kind: 'take' } & OfEpoch
  /** The VM has arrived complete, and its owner has signed that it is paused there. */
  | {
      readonly kind: 'commit';
      /** Digest of the transferred state, 64 hex digits; both sites must report the same. */
      readonly digest: string;
      /** The owner's signature (Quiesced). */
      readonly quiesced: string;
    } & OfEpoch
  /** The owner keeps the VM; its earlier signatures for other sites become void. */
  | { readonly kind: 'abort' } & OfEpoch
  | { readonly kind: 'delete' } & OfEpoch;

/** This site in the group, for its control workers; client/site-client.ts. */
export interface OwnSite {
  readonly name: SiteName;
  /** Throws `ownership/unreachable` when no answer came: the event may have happened. */
  ask(event: SiteEvent): Promise<{ readonly verdict: SiteVerdict }>;
  /** The evidence for a failover of VMs of that site; null while its lease may last. */
  lapse(site: SiteName): Promise<SiteLapse | null>;
  /** The group as this site sees it. */
  look(): Promise<SiteGroupView>;
}

/** The owner's statement to the target site that the VM is paused and fully transferred. */
export interface SiteSwitchover extends OfEpoch {
  readonly target: SiteName;
  readonly digest: string;
}

/** The result of an event. After a repeated event, the entry shows that it was applied. */
export interface SiteVerdict {
  readonly accepted: boolean;
  /** Why not. */
  readonly reason: string | null;
  /** After the event; null for a VM that never was, and where it is about none. */
  readonly entry: SiteEntry | null;
  /** Of the proposer, after `look` and `renew`. */
  readonly standing?: SiteStanding;
  /** After `look`, in its order: 0 for one that is another's or offered, null for a new one. */
  readonly epochs?: readonly (number | null)[];
  /** After `look`, in its order: the readiness that the proposer reported, or null. */
  readonly standbys?: readonly (Standby | null)[];
}

/**
 * An event's result and position, signed by enough sites to include an honest one. It can be
 * verified offline with the sites' public keys.
 */
export interface SiteOutcome {
  /** Place in the one order of all events. */
  readonly sequence: number;
  readonly request: {
    readonly client: number;
    readonly number: number;
    /** The event, JSON. */
    readonly operation: string;
  };
  /** The verdict, JSON. */
  readonly result: string;
  readonly signatures: readonly { readonly member: number; readonly signature: string }[];
}
