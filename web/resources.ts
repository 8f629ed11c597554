/** The API's responses, with the contracts behind the fields that its schemas leave open. */
import type { z } from 'zod';
import type * as api from '../contracts/api/resources.ts';
import type { EvacuationProgress } from '../contracts/evacuation-progress.ts';
import type { EvacuationStatus } from '../contracts/evacuation.ts';
import type { MigrationStatus } from '../contracts/migration.ts';
import type { DrillStep, SignedDrillReport } from '../contracts/recovery/drill.ts';
import type { RolloutStatus } from '../contracts/rollout/rollout.ts';
import type { HostFacts, VmSpec } from '../contracts/runner.ts';

type Of<Schema, Known = unknown> = Omit<z.infer<Schema>, keyof Known> & Known;

export type Vm = Of<typeof api.vm, { spec?: VmSpec }>;
export type Host = Of<typeof api.host, { facts: HostFacts }>;
export type Site = Of<typeof api.site>;
export type Status = Of<typeof api.status>;
export type MigrationRow = Of<typeof api.migrationRow>;
export type Migration = Of<typeof api.migration, { status: MigrationStatus }>;
export type Evacuation =
  Of<typeof api.evacuation, { status: EvacuationStatus; progress: EvacuationProgress }>;
export type Protection = Of<typeof api.protection>;
export type Snapshot = Of<typeof api.snapshot>;
export type Drill = Of<typeof api.drill, { steps: DrillStep[]; signed?: SignedDrillReport }>;
export type RolloutRow = Of<typeof api.rolloutRow>;
export type Rollout = Of<typeof api.rollout, Pick<RolloutStatus, 'waves' | 'hosts'>>;
export type Operation = api.OperationView;
export type Failure = Of<typeof api.failure>;

/** The routes that the page uses and that have no definition in client/operations. */
export interface HttpOperations {
  getOperation: { input: { operation: string }; answer: Operation };
  openConsole: { input: { vm: string }; answer: { ticket: string } };
}
