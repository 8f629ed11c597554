/** Contract of the workflow `placeVm`, which says where a VM would go and changes nothing. */
import type { CloudName, Place } from '../cloud/places.ts';
import type { FailureReport } from '../failures.ts';
import type { HostName, MigrationId, VmName } from '../identity.ts';
import type { RunOptions } from '../input/run-options.ts';
import type { PlacementRefusal } from '../placement.ts';
import type { PlacementPolicy, VmPlacement } from './rules.ts';

export const placeVmType = 'placeVm';

/** The target of a migration until placement has chosen one. */
export const anyHost = 'any host' as HostName;

export interface PlaceVmInput extends RunOptions {
  readonly version: 1;
  readonly vm: VmName;
  /** Default: the VM's own. */
  readonly policy?: PlacementPolicy | undefined;
}

/** A host, site or cloud, with its score or the reason that excludes it. */
export interface Alternative {
  readonly kind: 'host' | 'site' | 'cloud';
  readonly name: string;
  /** Higher is better. A site's score is its reputation; clouds have none and rank by cost. */
  readonly score: number | null;
  readonly excludedBy: string | null;
  readonly notes: readonly string[];
}

/** An answer lists this many hosts that fit, and as many that do not. */
export const listedHostsMax = 200;

export interface PlacementAdvice {
  readonly version: 1;
  readonly vm: VmName;
  readonly policy: PlacementPolicy;
  /** Null for a VM at another site. */
  readonly current: Place | null;
  /** The target of a migration that names none; null with a `failure`. */
  readonly choice: Place | null;
  /** Best first within each kind; the nearest miss leads the excluded hosts. */
  readonly candidates: readonly Alternative[];
  readonly warnings: readonly string[];
  readonly failure: FailureReport | null;
}

export interface AdviceActivities {
  /** Ranks hosts and sites. `choice` is null if no host fits. Failure: vm/unknown. */
  rankTargets(input: Pick<PlaceVmInput, 'vm' | 'policy'> & {
    /** If the ledger has this migration already, its target is the choice. */
    readonly migration?: MigrationId;
    readonly excluded?: readonly PlacementRefusal[];
  }): Promise<Omit<PlacementAdvice, 'failure'> & { readonly burst: VmPlacement['burst'] }>;
}

export type CloudAlternative = Alternative & { readonly name: CloudName };
