/**
 * This cluster's record of its runs. Clusters may share an account and an owner, so a provider's
 * listing does not tell whose a run is.
 */
import { z } from 'zod';
import type { PointSource } from '../recovery/restore.ts';
import type { CloudName } from './places.ts';

export const clusterIdField =
  z.string('a cluster id, e.g. c0123456789abcdef').regex(/^c[0-9a-f]{16}$/);

export interface CloudRun {
  readonly cloud: CloudName;
  readonly run: string;
}

export interface RunRecord extends CloudRun {
  /** The run is in use while this workflow runs. */
  readonly workflow: string;
  /** The PreparedVm as JSON, if an operator has ended a move without its revocation. */
  readonly abandonedLaunch?: string | undefined;
  /** Its VM is the source that a finished move has left. */
  readonly isSuperseded?: true;
  /** The points of which it may have a prepared copy in the repository. */
  readonly preparedFrom?: readonly PointSource[];
}

/** Steps on the control worker's queue. */
export interface CloudRunActivities {
  /** The name with which this cluster claims cloud VMs. It is chosen on first use. */
  readClusterId(): Promise<string>;
  recordRun(record: RunRecord): Promise<void>;
  forgetRun(run: CloudRun): Promise<void>;
  listRuns(input: Pick<CloudRun, 'cloud'>): Promise<(RunRecord & { readonly isActive: boolean })[]>;
}
