/**
 * Ports to Temporal (migrations, life cycle) and the ledger (ownership). `connected-backend.ts`
 * implements them; tests supply their own.
 */
import type { Client } from '@temporalio/client';
import type { EvacuateHostInput, EvacuationCommand, EvacuationOutcome, EvacuationStatus,
} from '../contracts/evacuation.ts';
import type { CheckProgress } from '../contracts/migration/verification.ts';
import type {
  FailoverHostInput, FailoverOutcome, FailoverSiteInput, FailoverStatus, OfHost, OfSite,
} from '../contracts/host-failover.ts';
import type { HostName, MigrationId, VmName } from '../contracts/identity.ts';
import type { MigrateVmInput, MigrationOutcome, MigrationStatus, SessionCommand,
} from '../contracts/migration.ts';
import type { MigrationPlan, PlanMigrationInput } from '../contracts/migration/plan.ts';
import type { LedgerKeeping } from '../contracts/ledger-group.ts';
import type { Ledger } from '../contracts/ownership.ts';
import type { ReprotectionOutcome, ReprotectVmInput } from '../contracts/sites/reprotection.ts';
import type { FailbackOutcome, FailbackSiteInput } from '../contracts/sites/failback.ts';
import type { EvacuationView } from './temporal/evacuation.ts';
import type { LifecycleRequest } from './temporal/lifecycle.ts';
import type { CreateProgress, LifecycleOutcome } from '../contracts/vm-lifecycle.ts';
import type { ScheduleStore } from './schedules.ts';
import type { SiteClient } from './site-client.ts';
import type { OperatorConfig } from './operator-config.ts';

/** A migration in a list. Temporal's visibility store lags by seconds, so there are no metrics. */
export interface MigrationRow {
  readonly migration: string;
  readonly vm: string;
  readonly source: string;
  readonly target: string;
  readonly phase: string;
  readonly outcome: string;
  readonly startedAtMs: number;
  readonly closedAtMs: number | null;
}

/** The current state of a migration. */
export interface MigrationView {
  /** Progress inside is that of the newest heartbeat. */
  readonly status: MigrationStatus;
  /** Verification progress from the newest heartbeat; null in other phases. */
  readonly check: CheckProgress | null;
  /** Attempt number of the copy step; above 1 it was resumed. */
  readonly attempt: number;
  /** Last failure of a step that is being retried. */
  readonly lastFailure: string | null;
}

/** The workflow operations that clients use. */
export interface Workflows {
  /** `target` is that of the run with this request id, or null if unknown. */
  startMigration(input: MigrateVmInput): Promise<{
    readonly migration: MigrationId; readonly runId: string | null; readonly target: string | null;
  }>;
  /** Estimates a migration; takes a few seconds. */
  planMove(input: PlanMigrationInput): Promise<MigrationPlan>;
  /** The id under which a `migrateVm` workflow runs its migration; null for an unknown id. */
  canonicalMigrationId(workflowId: string): Promise<string | null>;
  viewMigration(migration: MigrationId): Promise<MigrationView>;
  commandMigration(input: {
    readonly migration: MigrationId; readonly command: SessionCommand;
  }): Promise<MigrationStatus>;
  /** Waits for the end. `signal` ends the long poll. */
  outcomeOf(migration: MigrationId, signal: AbortSignal): Promise<MigrationOutcome>;
  /** `joined` is true if the same request was running, or has emptied the host (`recorded`). */
  startEvacuation(input: EvacuateHostInput): Promise<{
    readonly runId: string | null; readonly joined: boolean; readonly recorded?: EvacuationOutcome;
  }>;
  viewEvacuation(host: HostName): Promise<EvacuationView>;
  commandEvacuation(input: {
    readonly host: HostName; readonly command: EvacuationCommand;
  }): Promise<EvacuationStatus>;
  /** `joined` is true if a failover was already running; it keeps its own policy. */
  startFailover(
    input: FailoverHostInput | FailoverSiteInput,
  ): Promise<{ readonly joined: boolean }>;
  failoverStatus(of: OfHost | OfSite): Promise<FailoverStatus>;
  /** Waits for the end. */
  outcomeOfFailover(of: OfHost | OfSite): Promise<FailoverOutcome>;
  /** Waits for the outcome. A second call for the same site joins the first. */
  runFailback(input: FailbackSiteInput): Promise<FailbackOutcome>;
  /** Waits for the outcome, at most for the input's `waitMs`. */
  runReprotection(input: ReprotectVmInput): Promise<ReprotectionOutcome>;
  listMigrations(input: {
    readonly vm: VmName | null; readonly openOnly: boolean; readonly countMax: number;
  }): Promise<readonly MigrationRow[]>;
  runLifecycle(
    request: LifecycleRequest, onProgress?: (progress: CreateProgress) => void,
  ): Promise<{
    readonly workflowId: string; readonly outcome: LifecycleOutcome;
  }>;
  /** Page of a workflow in Temporal's UI; null where the configuration names none. */
  workflowUrl(input: { readonly workflowId: string; readonly runId: string | null }): string | null;
}


/** The ledger operations that clients use. */
export type LedgerView = Pick<Ledger,
  'propose' | 'readVm' | 'listVms' | 'listHosts' | 'listRepositories' | 'migrationEnd' | 'close'
  | 'readReports'>
  & Pick<LedgerKeeping, 'proveOwner' | 'takeBackup' | 'publishRevocations'>;

/** All services that a client uses. Each connects on first use. */
export interface Backend {
  config(): Promise<OperatorConfig>;
  workflows(): Promise<Workflows>;
  /** Temporal's client. Load modules that use its SDK with `import()`, so the CLI starts fast. */
  temporal(): Promise<Client>;
  schedules(): Promise<ScheduleStore>;
  ledger(): Promise<LedgerView>;
  /** Ledger membership operations, on a connection that survives a change of leader. */
  keeping(): Promise<LedgerKeeping>;
  /** This site's replica in the site group. */
  site(): Promise<Pick<SiteClient, 'look'>>;
  close(): Promise<void>;
}
