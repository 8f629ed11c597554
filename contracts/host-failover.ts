/** Contract of the `failoverHost` and `failoverSite` workflows. */
import type { FailureReport } from './failures.ts';
import { hostFailoverId, siteFailoverId } from './identity.ts';
import type { HostName, SiteName, VmName } from './identity.ts';
import type { RunOptions } from './input/run-options.ts';
import type { PlacementHost, PlacementVm } from './placement.ts';
import type { FailoverParts, VmLocation } from './vm-lifecycle.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Each of the VMs has a `failoverVm` of its own.
export const failoverHostType = 'failoverHost';
export const failoverSiteType = 'failoverSite';

/** The subject of a failover: a host of this site, or another site. */
export interface OfHost {
  readonly host: HostName;
}
export interface OfSite {
  readonly site: SiteName;
}
/** Workflow id. */
export const failoverId = (of: OfHost | OfSite): string =>
  ('host' in of ? hostFailoverId(of.host) : siteFailoverId(of.site));

// ---- 2. input and outcome -------------------------------------------------------------------
/** `vm` starts once `needs` runs. */
export interface StartOrder {
  readonly vm: VmName;
  readonly needs: VmName;
}

export interface HostFailoverPolicy {
  /** Hosts that VMs may go to; null: every host that takes VMs. */
  readonly targets: readonly HostName[] | null;
  /** VMs that start at a time. */
  readonly concurrency: number;
  /** Before all others, in this order; what they need comes before them. */
  readonly first: readonly VmName[];
  /** A VM that is not of this host counts as running. */
  readonly after: readonly StartOrder[];
  /** How the host was fenced; null waits for each lease to expire. */
  readonly fenceProof: string | null;
}

/** Four boots at a time: they share the disks and CPUs of the hosts that remain. */
export const defaultHostFailoverPolicy: HostFailoverPolicy = {
  targets: null, concurrency: 4, first: [], after: [], fenceProof: null,
};

export interface FailoverHostInput extends OfHost, RunOptions {
  readonly version: 1;
  readonly policy: HostFailoverPolicy;
}

/** Input for another site. Fence proofs do not apply: the site group waits for its lease. */
export interface FailoverSiteInput extends OfSite, RunOptions {
  readonly version: 1;
  /** Start only VMs that the other site, which is alive, has offered back. */
  readonly offeredOnly: boolean;
  readonly policy: HostFailoverPolicy & { readonly fenceProof: null };
}

/** Kinds: `completed` all its VMs run elsewhere; `partial` some do not; `cancelled`; `failed`. */
export interface FailoverOutcome {
  readonly version: 1;
  readonly kind: 'completed' | 'partial' | 'cancelled' | 'failed';
  readonly rows: readonly HostFailoverRow[];
  readonly totalMs: number;
  readonly failure: FailureReport | null;
}
export type HostFailoverOutcome = FailoverOutcome & OfHost;
export type SiteFailoverOutcome = FailoverOutcome & OfSite;

// ---- 3. status ------------------------------------------------------------------------------
/** `needs-host`: only the host that is gone can start it. */
export type HostFailoverState =
  | 'waiting' | 'starting' | 'running' | 'needs-host' | 'no-room' | 'failed';
export interface HostFailoverRow {
  readonly vm: VmName;
  /** The one that ends. */
  readonly epoch: number;
  readonly state: HostFailoverState;
  /** Where it is to start, or runs. */
  readonly target: HostName | null;
  readonly startedAtMs: number | null;
  readonly endedAtMs: number | null;
  /** Timing of its failover; absent if another caller started it, whose outcome has it. */
  readonly parts?: FailoverParts;
  /** Set if it may have no network or no protection on its new host. */
  readonly warnings?: readonly FailureReport[];
  /** Why it does not run. */
  readonly failure: FailureReport | null;
}
export interface FailoverStatus {
  readonly version: 1;
  readonly policy: HostFailoverPolicy;
  readonly rows: readonly HostFailoverRow[];
  readonly startedAtMs: number;
  readonly outcome: FailoverOutcome | null;
}
export type HostFailoverStatus = FailoverStatus & OfHost;
export type SiteFailoverStatus = FailoverStatus & OfSite;

// ---- 4. messages ----------------------------------------------------------------------------
export const hostFailoverMessages = {
  /**
   * query → HostFailoverStatus or SiteFailoverStatus. A cancellation starts no more VMs and waits
   * for those that are starting.
   */
  status: 'status',
} as const;

// ---- 5. activities --------------------------------------------------------------------------
/** A VM that is to run and that the host has, or had until the ledger gave it away. */
export interface GoneVm extends PlacementVm {
  /** The one that ends. */
  readonly epoch: number;
  readonly outlivesItsHost: boolean;
  /** Its new owner, where the ledger has decided already and the VM has not begun there. */
  readonly decided: HostName | null;
}
export interface GoneVms {
  readonly vms: readonly GoneVm[];
  /** Hosts with a recent heartbeat. */
  readonly hosts: readonly PlacementHost[];
}
export interface GoneHost extends GoneVms {
  readonly silentForMs: number;
}
/** VMs that this site expects, and that the other one has, or has lost to this one. */
export interface GoneSite extends GoneVms {
  /** Its lease is over, or it has none of them any more. */
  readonly isOver: boolean;
}

/** Steps on the control worker's queue. */
export interface HostFailoverActivities {
  /** Reads the ledger. Failures: host/unknown, ownership/unreachable. */
  surveyGoneHost(input: { readonly host: HostName }): Promise<GoneHost>;
  /** Reads the ledger and asks the group of sites. Failures as above, input/invalid. */
  surveyGoneSite(
    input: Pick<FailoverSiteInput, 'site' | 'offeredOnly'>,
  ): Promise<GoneSite>;
  /**
   * Returns where the VM started after this epoch. Failures, both retried: ownership/lease (not
   * reassigned yet), host/unreachable (the new owner has not started it yet).
   */
  findStarted(input: { readonly vm: VmName; readonly epoch: number }): Promise<VmLocation>;
}
