/** Contract of the workflows `repairNames` and `checkNames`, and of the steps that write DNS. */
import type { CloudVm } from '../cloud/adapter.ts';
import type { CloudName } from '../cloud/places.ts';
import type { FailureReport } from '../failures.ts';
import type { VmName } from '../identity.ts';

export const repairNamesType = 'repairNames';
export const repairEveryMs = 60_000;
export const checkNamesType = 'checkNames';

export interface NamedInstance {
  readonly vm: VmName;
  readonly cloud: CloudName;
  readonly instance: string;
}

/** With the provider's answer, or the reason why there is none. */
export type DescribedInstance = NamedInstance & (
  | Pick<CloudVm, 'power' | 'privateAddress' | 'publicAddress'>
  | { readonly failure: FailureReport });

export interface NamesOutcome {
  readonly version: 1;
  /** The first hundred. */
  readonly problems: readonly FailureReport[];
  readonly failure: FailureReport | null;
}
export const problemCountMax = 100;

/** What a drill needs to know of a VM to check its names. */
export interface DrilledNames {
  readonly names: readonly string[];
  readonly project: string | null;
}

/** Steps on the control worker's queue. All are idempotent. */
export interface DnsActivities {
  /**
   * Makes the names of these VMs, or of all, lead to where the ledger has them now. Returns the
   * VMs in clouds that are missing from `instances`, for another call.
   */
  updateNames(input: {
    readonly vms?: readonly VmName[]; readonly instances?: readonly DescribedInstance[];
  }): Promise<{
    readonly problems: readonly FailureReport[]; readonly inClouds: readonly NamedInstance[];
  }>;
  /** Tries each zone's key or hook, and returns the problems. Changes nothing. */
  tryZones(): Promise<readonly FailureReport[]>;
  /** Fails unless a recovery could write the names. Returns their longest TTL. Changes nothing. */
  tryNames(input: DrilledNames & { readonly vm: VmName }): Promise<{ readonly ttlMs: number }>;
}
