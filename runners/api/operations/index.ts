/** The operation table. */
import type { Operation } from '../operation.ts';
import { accessOperations } from './access.ts';
import { auditOperations } from './audit.ts';
import { cloudOperations } from './clouds.ts';
import { clusterOperations } from './cluster.ts';
import { functionOperations } from './functions.ts';
import { hostOperations } from './hosts.ts';
import { migrationOperations } from './migrations.ts';
import { placementOperations } from './placement.ts';
import { projectOperations } from './projects.ts';
import { protectionOperations } from './protection.ts';
import { providerOperations } from './provider.ts';
import { reportOperations } from './reports.ts';
import { rolloutOperations } from './rollouts.ts';
import { runOperations } from './runs.ts';
import { scheduleOperations } from './schedules.ts';
import { snapshotOperations } from './snapshots.ts';
import { vmOperations } from './vms.ts';

export const operations: readonly Operation[] = [
  ...vmOperations,
  ...migrationOperations,
  ...runOperations,
  ...hostOperations,
  ...placementOperations,
  ...clusterOperations,
  ...protectionOperations,
  ...snapshotOperations,
  ...rolloutOperations,
  ...scheduleOperations,
  ...cloudOperations,
  ...functionOperations,
  ...projectOperations,
  ...reportOperations,
  ...accessOperations,
  ...providerOperations,
  ...auditOperations,
];
