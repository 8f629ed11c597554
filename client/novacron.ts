/**
 * The typed client, assembled from its parts. It does not import Temporal's SDK, so that the CLI
 * loads that only for commands that need it.
 */
import { setMaxListeners } from 'node:events';
import type { EvacuationOutcome } from '../contracts/evacuation.ts';
import { CodedError } from '../contracts/failures.ts';
import type { MigrationCompleted } from '../contracts/migration.ts';
import { cloudsOf } from './cloud/clouds.ts';
import type { Clouds } from './cloud/clouds.ts';
import type { ClientContext } from './context.ts';
import { edgeHostsOf } from './edge/edge-hosts.ts';
import type { EdgeHosts } from './edge/edge-hosts.ts';
import { completedEvacuation, evacuationsOf } from './evacuations.ts';
import type { EvacuateOptions, Evacuations } from './evacuations.ts';
import type { WaitOptions } from './follow.ts';
import { modelsOf, type Models } from './forecast/models.ts';
import { reportsOf, type Reports } from './forecast/reports.ts';
import { functionsOf } from './functions/functions.ts';
import type { Functions } from './functions/functions.ts';
import { hostsOf } from './hosts.ts';
import type { Hosts } from './hosts.ts';
import type { MigrateOptions } from './migration-options.ts';
import { completedMigration, migrationsOf } from './migrations.ts';
import type { MigrationProgress, Migrations } from './migrations.ts';
import { placementsOf, type Placements } from './placement/placement.ts';
import { protectionsOf } from './replication/protection.ts';
import type { Protections } from './replication/protection.ts';
import { flagsOf, type Flags } from './rollout/flags.ts';
import { rolloutsOf, type Rollouts } from './rollout/rollouts.ts';
import { drillsOf } from './restore/drills.ts';
import type { Drills } from './restore/drills.ts';
import { restoresOf } from './restore/restores.ts';
import type { Restores } from './restore/restores.ts';
import { snapshotsOf, type Snapshots } from './restore/snapshots.ts';
import { schedulesOf } from './schedules.ts';
import type { Schedules } from './schedules.ts';
import type { EvacuationView } from './temporal/evacuation.ts';
import { imagesOf, type Images } from './vm-import/images.ts';
import { withTransfers, type VmTransfers } from './vm-import/transfers.ts';
import { vmsOf } from './vms.ts';
import type { Vms } from './vms.ts';

/** A connection to a NovaCron cluster. Its methods reject with a CodedError. */
export interface NovaCron {
  /** Live-migrates a VM and waits for the end. Throws an OutcomeError unless it completed. */
  migrate(
    vm: string, options?: MigrateOptions & WaitOptions<MigrationProgress>,
  ): Promise<MigrationCompleted>;
  /** Migrates all VMs off a host and waits for the end. Throws an OutcomeError if any is left. */
  evacuate(
    host: string, options?: EvacuateOptions & WaitOptions<EvacuationView>,
  ): Promise<EvacuationOutcome>;
  readonly migrations: Migrations;
  readonly evacuations: Evacuations;
  readonly placement: Placements;
  readonly rollouts: Rollouts;
  readonly flags: Flags;
  readonly restores: Restores;
  readonly snapshots: Snapshots;
  readonly drills: Drills;
  readonly clouds: Clouds;
  readonly schedules: Schedules;
  readonly protections: Protections;
  readonly vms: Vms & VmTransfers;
  readonly images: Images;
  readonly hosts: Hosts;
  readonly functions: Functions;
  readonly reports: Reports;
  readonly models: Models;
  readonly edge: EdgeHosts;
  /** Closes the connections and ends every wait. Running operations continue in the cluster. */
  close(): Promise<void>;
}

/** Returns the client, and the context that it runs in. */
export function createClient(
  parts: Omit<ClientContext, 'closed'>,
): ClientContext & { readonly client: NovaCron } {
  const closing = new AbortController();
  // Each running wait listens, and a caller may have hundreds.
  setMaxListeners(0, closing.signal);
  const context = { ...parts, closed: closing.signal };
  const [migrations, evacuations] = [migrationsOf(context), evacuationsOf(context)];
  const client: NovaCron = {
    migrations, evacuations, schedules: schedulesOf(context),
    vms: withTransfers(context, vmsOf(context)), images: imagesOf(context),
    hosts: hostsOf(context), protections: protectionsOf(context),
    edge: edgeHostsOf(context), functions: functionsOf(context),
    reports: reportsOf(context), models: modelsOf(context),
    rollouts: rolloutsOf(context), flags: flagsOf(context),
    restores: restoresOf(context), snapshots: snapshotsOf(context), drills: drillsOf(context),
    clouds: cloudsOf(context), placement: placementsOf(context),
    migrate: async (vm, given) => {
      const { onProgress, signal, ...options } = { ...given };
      signal?.throwIfAborted();
      const migration = await migrations.submit(vm, options);
      return completedMigration(await migration.wait({ onProgress, signal }));
    },
    evacuate: async (host, { onProgress, signal, ...options } = {}) => {
      signal?.throwIfAborted();
      const evacuation = await evacuations.submit(host, options);
      return completedEvacuation(await evacuation.wait({ onProgress, signal }));
    },
    close: async () => {
      closing.abort(new CodedError('input/invalid', 'the client is closed'));
      await parts.backend.close();
    },
  };
  return { ...context, client };
}
