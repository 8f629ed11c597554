/** Contract of the workflow `reconcilePool`, which a schedule keeps running for each pool. */

export const reconcilePoolType = 'reconcilePool';
export const poolScheduleId = (pool: string): string => `novacron-pool-${pool}`;

/** A run of `createVm`, `stopVm` or `deleteVm` for one member. */
export interface MemberRun {
  readonly type: string;
  readonly workflowId: string;
  readonly args: readonly unknown[];
}

export interface PoolPass {
  /** The runs that are due, and that Temporal does not know. */
  readonly runs: readonly MemberRun[];
  readonly summary: string;
  /** Markdown. */
  readonly details: string;
  /** Until the next pass; null if the pool is gone. */
  readonly waitMs: number | null;
}

export interface PoolActivities {
  /** Observes the pool, stores the next state and updates DNS. It may be repeated or overlap. */
  checkPool(input: { readonly name: string }): Promise<PoolPass>;
}
