/** `migrations`, `evacuations` and `placement`. */
import type { PlacementAdvice } from '../../contracts/placement/advice.ts';
import type { RebalanceOutcome, RebalanceStatus } from '../../contracts/placement/rebalance.ts';
import type { Labels, VmPlacement } from '../../contracts/placement/rules.ts';
import type { ClientContext } from '../context.ts';
import { completedEvacuation, type Evacuation, type StartedEvacuation } from '../evacuations.ts';
import { rethrowCoded } from '../failure-of-error.ts';
import type { WaitOptions } from '../follow.ts';
import type { Given } from '../input/field.ts';
import { policyFields } from '../input/migration.ts';
import { completedMigration, type Migration } from '../migrations.ts';
import { migrateVm } from '../operations/migrations.ts';
import type { LabelChanges, VmRules } from '../placement/labels.ts';
import { planOnHosts, type HostPlan } from '../placement/plan-move.ts';
import type { MigrationRow } from '../temporal/migration-list.ts';
import { splitWait, type Operations, type OptionsOf } from './bound.ts';

export type PolicyOptions = Given<typeof policyFields>;
export type MigrateOptions = OptionsOf<'migrateVm', 'vm'>;
export type MigrationFilter = OptionsOf<'listMigrations'>;

export type Migrations = ReturnType<typeof migrationsOf>;
export const migrationsOf = (run: Operations, context: ClientContext) => ({
  /** Starts a migration and returns after its preflight. Throws an OutcomeError if refused. */
  start: async (vm: string, options: MigrateOptions): Promise<Migration> => {
    const migration = await run.migrateVm({ ...options, vm });
    const outcome = await migration.preflight();
    if (outcome !== null) completedMigration(outcome);
    return migration;
  },
  /** Like `start`, but returns as soon as Temporal has the request. */
  submit: (vm: string, options: MigrateOptions): Promise<Migration> =>
    run.migrateVm({ ...options, vm }),
  /** Dry run between hosts: estimates duration and downtime, and lists what would be refused. */
  plan: async (vm: string, options: MigrateOptions): Promise<HostPlan> =>
    planOnHosts(context, await migrateVm.workflowInput(context, { ...options, vm }))
      .catch(rethrowCoded),
  /** Finds a migration by workflow id, or by VM name: its running migration, else its latest. */
  get: (idOrVm: string): Promise<Migration> => run.getMigration({ migration: idOrVm }),
  /** Newest first. The list lags by a few seconds. */
  list: ({ vm, open, limit }: MigrationFilter = {}): Promise<readonly MigrationRow[]> =>
    run.listMigrations({ vm, open, limit }),
});

export interface EvacuateOptions extends OptionsOf<'evacuateHost', 'host'> {
  /** Cordon the host first, so that it accepts no VMs afterwards (a drain). */
  readonly cordon?: boolean | undefined;
}

const submit = (
  run: Operations, host: string, { cordon, ...options }: EvacuateOptions = {},
): Promise<StartedEvacuation> =>
  (cordon === true ? run.drainHost : run.evacuateHost)({ ...options, host });

export type Evacuations = ReturnType<typeof evacuationsOf>;
export const evacuationsOf = (run: Operations) => ({
  /** Starts an evacuation and returns after its preflight. Throws an OutcomeError if refused. */
  start: async (host: string, options?: EvacuateOptions): Promise<StartedEvacuation> => {
    const evacuation = await submit(run, host, options);
    const outcome = await evacuation.preflight();
    if (outcome !== null) completedEvacuation(outcome);
    return evacuation;
  },
  /** Like `start`, but returns as soon as Temporal has the request. */
  submit: (host: string, options?: EvacuateOptions): Promise<StartedEvacuation> =>
    submit(run, host, options),
  /** The host's running or latest evacuation. Its methods throw `evacuation/unknown` if none. */
  get: (host: string): Promise<Evacuation> => run.getEvacuation({ host }),
});

export type RebalanceOptions = OptionsOf<'rebalance'>;

export type Placements = ReturnType<typeof placementsOf>;
export const placementsOf = (run: Operations) => ({
  /** Returns the host's labels afterwards. */
  labelHost: async (host: string, changes: LabelChanges): Promise<Labels> =>
    (await run.labelHost({ host, set: changes })).labels,
  /** Patches the VM's labels, and replaces its placement if one is given. Moves nothing. */
  labelVm: (vm: string, changes: LabelChanges, placement?: VmPlacement): Promise<VmRules> =>
    run.labelVm({ vm, set: changes, placement }),
  /** Where a migration without a target would go, and why. */
  explain: (vm: string, { policy }: OptionsOf<'placeVm', 'vm'> = {}): Promise<PlacementAdvice> =>
    run.placeVm({ vm, policy }),
  planRebalance: run.planRebalance,
  /** Plans and migrates, or joins the rebalancing that runs, and waits for its end. */
  rebalance: async (
    options: RebalanceOptions & WaitOptions<RebalanceStatus> = {},
  ): Promise<RebalanceOutcome> => {
    const { input, wait } = splitWait(options);
    return (await run.rebalance(input)).wait(wait);
  },
  /** Cancels the running migration if it still can, and starts no more. */
  cancelRebalance: async (): Promise<void> => void await run.cancelRebalance(),
});
