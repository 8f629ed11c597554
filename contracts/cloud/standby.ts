/** Contract of the workflow `keepStandby`, which keeps a plan's disks current in one cloud. */
import type { FailureReport } from '../failures.ts';
import type { VmName } from '../identity.ts';
import { nameHash } from '../recovery/drill.ts';
import type { FoundPoint, PointSource } from '../recovery/restore.ts';
import { cloudRunWorkflowId } from './activities.ts';
import type { DiskPoint } from './adapter.ts';
import type { CloudName } from './places.ts';

export const keepStandbyType = 'keepStandby';
export const standbyRun = (plan: string, cloud: CloudName): string =>
  `standby-${nameHash(plan)}-${nameHash(cloud)}`;
export const standbyWorkflowId = (plan: string, cloud: CloudName): string =>
  cloudRunWorkflowId(standbyRun(plan, cloud));

export interface StandbySettings {
  readonly plan: string;
  readonly cloud: CloudName;
  readonly repository: string;
  readonly vms: readonly VmName[];
  /** Pause between two updates. */
  readonly everyMs: number;
}

export interface StandbyVm {
  readonly vm: VmName;
  /** The point that the disks in the cloud show; null before the first upload. */
  readonly current: {
    readonly point: PointSource; readonly takenAtMs: number; readonly disks: readonly DiskPoint[];
  } | null;
  /** Of the last update. */
  readonly failure: FailureReport | null;
}

/** Asks for a VM's disks as of a point. They are kept until `borrower` has ended its loan. */
export interface StandbyLoan {
  /** The workflow that gets the `lent` signal. */
  readonly borrower: string;
  readonly vm: VmName;
  readonly point: Pick<FoundPoint, 'source' | 'takenAtMs'>;
}

export const standbyMessages = {
  /** query → StandbyVm[] */
  status: 'status',
  /** signals to the standby: StandbySettings, StandbyLoan, and a borrower's id */
  configure: 'configure', borrow: 'borrow', endLoan: 'end-loan',
  /** signal to a borrower: StandbyVm */
  lent: 'lent',
} as const;
