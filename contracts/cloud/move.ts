/**
 * Migrations to, from and between clouds. They run in the workflow `migrateVm`. Disks always pass
 * through a repository: the source adds points to it, and the target is filled from them.
 */
import { z } from 'zod';
import type { FailureReport } from '../failures.ts';
import type { VmName } from '../identity.ts';
import { durationField, repositoryName, usdField } from '../input/fields.ts';
import type { CloudVm } from './adapter.ts';
import type { CostEstimate } from './cost.ts';
import type { WholeDiskStep } from './downtime.ts';
import { guestMode, type GuestFacts } from './guest.ts';
import { instanceTypeField, type Place } from './places.ts';

/** Task queue of the cloud worker, the only process that holds cloud credentials. */
export const cloudTaskQueue = 'cloud';

export const cloudMoveOptions = z.strictObject({
  /** The repository that the disks pass through. Default: the VM's, or the only one. */
  via: repositoryName.optional(),
  /** Default: the cheapest general type that fits, then the next choices. */
  instanceType: instanceTypeField.optional(),
  /** Limit for the first month, in US dollars. */
  maxCost: usdField.optional(),
  guest: guestMode.default('check'),
  /** Console text that shows a healthy VM. Default: a prepared guest's line, else `login:`. */
  healthText: z.string().min(1).max(200).optional(),
  /** Moves a stopped VM, and starts it at the target. */
  startStopped: z.boolean().optional(),
  bootTimeout: durationField(1_000, 86_400_000, '10min').default(600_000),
});
export type CloudMoveOptions = z.infer<typeof cloudMoveOptions>;

/** A control worker of release 0.2.0 leaves out the optional fields. */
export interface CloudMovePlan {
  readonly vm: VmName;
  readonly from: Place;
  readonly to: Place;
  readonly repository: string;
  /** Null for a host, and if no type fits. */
  readonly instanceType: string | null;
  readonly cost: CostEstimate;
  /** Tried in this order if the provider refuses the launch. All are within the cost limit. */
  readonly nextChoices?: readonly { readonly instanceType: string; readonly cost: CostEstimate }[];
  /** Empty if the downtime is only a shutdown, the last changes and a boot. */
  readonly wholeDiskSteps?: readonly WholeDiskStep[];
  readonly guest: GuestFacts | null;
  /** Set if a helper guest is going to do this with a copy of the disks. */
  readonly guestCopy?: 'inspect' | 'prepare';
  /** What `--prepare-guest` is going to correct. */
  readonly guestChanges: readonly string[];
  readonly notes: readonly string[];
  /** The migration is refused with the first of these. */
  readonly obstacles: readonly FailureReport[];
}

/** Part of the outcome of a completed move. */
export interface CloudMoveReport {
  /** Null on a host. */
  readonly instance: CloudVm | null;
  /** The disk blocks that all rounds had to carry; the first round carries all that hold data. */
  readonly changedBytes: number;
  /** Payload to the target cloud, in its block size; for a host, payload from the source cloud. */
  readonly bytesSent: number;
  readonly cost: CostEstimate;
  readonly notes: readonly string[];
}
