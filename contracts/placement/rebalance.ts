/** Contract of the workflow `rebalanceVms`, and the plan that it carries out. */
import type { CloudName } from '../cloud/places.ts';
import type { FailureReport } from '../failures.ts';
import type { HostName, RequestId, VmName } from '../identity.ts';
import type { RunOptions } from '../input/run-options.ts';
import type { MigrationPolicy } from '../migration.ts';
import type { PlannedMigration } from '../placement.ts';
import type { PlacementPolicy } from './rules.ts';

export const rebalanceVmsType = 'rebalanceVms';
/** A run under any other id relays to this one, so a site has one rebalancing at a time. */
export const rebalanceWorkflowId = 'rebalance';
/** Query → RebalanceStatus. */
export const rebalanceStatusQuery = 'status';

export const rebalanceDefaults = { limit: 20, cooldownMs: 1_800_000 } as const;
export const rebalanceLimitMax = 1_000;

export interface RebalanceSettings {
  /** The most migrations in one run. */
  readonly limit: number;
  /** A VM that has migrated stays for this long after the last change of its entry. */
  readonly cooldownMs: number;
  /** For the VMs that name none. Default: balanced. */
  readonly policy?: PlacementPolicy | undefined;
}

export interface RebalanceInput extends RunOptions, RebalanceSettings {
  readonly version: 1;
  readonly request: RequestId;
  readonly move: MigrationPolicy;
}

export interface RebalanceMove extends PlannedMigration {
  /** The broken rule that the move mends, or its gain and cost. */
  readonly reason: string;
}

export interface RebalancePlan {
  /** In an order in which each fits. */
  readonly moves: readonly RebalanceMove[];
  /** The difference in used memory share between the fullest and the emptiest open host. */
  readonly imbalanceBefore: number;
  readonly imbalanceAfter: number;
  /** VMs that have burst and fit a host again. Only proposed, because the move reboots them. */
  readonly returns: readonly {
    readonly vm: VmName; readonly source: CloudName; readonly target: HostName;
  }[];
  /** Hard rules that are still broken after the moves. */
  readonly violations: readonly { readonly vm: VmName; readonly rule: string }[];
  readonly coolingDown: readonly VmName[];
}

export interface RebalanceStatus extends RebalancePlan {
  readonly version: 1;
  /** One for each move that has ended, in order. */
  readonly results: readonly { readonly vm: VmName; readonly failure: FailureReport | null }[];
}

/** A run stops at its first failed migration, because later ones may need the room. */
export interface RebalanceOutcome extends RebalanceStatus {
  readonly kind: 'completed' | 'failed' | 'cancelled';
  readonly failure: FailureReport | null;
}

export interface RebalanceActivities {
  planRebalance(input: RebalanceSettings): Promise<RebalancePlan>;
}
