/** VMs in clouds, as the ledger records them. The rules are modelled in docs/models/VmCloud.tla. */
import { z } from 'zod';
import { parseMigrationId } from '../identity.ts';
import type { MigrationId, VmName } from '../identity.ts';
import { repositoryName } from '../input/fields.ts';
import type { Claim } from '../recovery/recovery.ts';
import type { BranchId } from '../recovery/repository.ts';
import type { VmSpec } from '../runner.ts';
import { cloudRunPattern } from './adapter.ts';
import { guestFacts } from './guest.ts';
import type { Place } from './places.ts';
import { cloudNameField, instanceTypeField, matching, placeField } from './places.ts';

export const cloudRunField = z.string().regex(cloudRunPattern);
export const launchField = z.string().max(32_768);

/** As of the launch or adoption. Absent before the launch, and if release 0.2.0 recorded the VM. */
export const cloudAddresses = z.strictObject({
  privateAddress: z.string().max(45).nullable().optional(),
  publicAddress: z.string().max(45).nullable().optional(),
});
export type CloudAddresses = z.infer<typeof cloudAddresses>;

export const addressesOf = ({ privateAddress, publicAddress }: CloudAddresses): CloudAddresses => ({
  ...(privateAddress !== undefined && { privateAddress }),
  ...(publicAddress !== undefined && { publicAddress }),
});

export const cloudResidence = z.strictObject({
  cloud: cloudNameField,
  /** The provider's id of the VM; the run's name until `launch` is done. */
  instance: z.string().min(1).max(256),
  instanceType: instanceTypeField,
  ...cloudAddresses.shape,
  /** The run that created its resources; null for an adopted VM, which NovaCron never deletes. */
  run: cloudRunField.nullable(),
  /** From the guest's last inspection on a host; null if there was none. */
  guest: guestFacts.nullable(),
  /** The PreparedVm as JSON, while a recovery has not finished its launch. */
  launch: launchField.optional(),
  /**
   * Of that launch. `requested`: it may run, isolated. `kept`: it may have its network, and is
   * never revoked. `revoking`: it never gets one. Absent if release 0.2.0 recorded the launch.
   */
  launchStage: z.enum(['requested', 'kept', 'revoking']).optional(),
});
export type CloudResidence = z.infer<typeof cloudResidence>;

export const cloudMoveRequest = z.strictObject({
  migration: matching<MigrationId>((text) => parseMigrationId(text) !== null, 'a migration id'),
  /** Identifies the move in the ledger, and tags what it creates at the providers. */
  run: cloudRunField,
  to: placeField,
  /** The repository that the disks pass through. */
  repository: repositoryName,
});

/** An open move to or from a cloud. */
export interface CloudMove extends z.infer<typeof cloudMoveRequest> {
  readonly from: Place;
  /**
   * `copying`: the source runs. `stopping`: it may not start again. `committed`: the target may
   * run, isolated. `revoking`: the target is given up, but may still run.
   */
  readonly stage: 'copying' | 'stopping' | 'committed' | 'revoking';
  /** The desired state that a failed move restores. */
  readonly desired: 'running' | 'stopped';
  /** From Stop on: the source cloud had this cluster's mark. Release 0.2.0 sets no marks. */
  readonly isSourceMarked?: true;
  /** From Commit on, for a target cloud: the PreparedVm as JSON, which a revocation needs. */
  readonly launch?: string | undefined;
}

/** Holds a move's points, unless the VM is protected and has a branch of its own. */
export const stagingBranch = (run: string): BranchId => ({ vm: run, branch: 'staging' });

/** The cloud fields of a VM's ledger entry. */
export interface CloudTenure {
  /** The VM in a cloud; during a move, the source. */
  readonly cloud?: CloudResidence | undefined;
  readonly cloudMove?: CloudMove | undefined;
  /** Lets the ledger recognize repeated events of the last move. */
  readonly lastCloudMove?:
    { readonly run: string; readonly end: 'settled' | 'returned' } | undefined;
}

interface OfRun {
  readonly vm: VmName;
  readonly run: string;
}

export type CloudEvent =
  | ({ readonly kind: 'cloud-open'; readonly vm: VmName; readonly epoch: number }
    & z.infer<typeof cloudMoveRequest>)
  /** `launch` for a target cloud; for a host, the `spec` that the VM has there. */
  | ({ readonly kind: 'cloud-commit'; readonly launch?: string; readonly spec?: VmSpec } & OfRun)
  /** Replaces the launch of a committed move, once the provider has revoked it. */
  | ({ readonly kind: 'cloud-recommit'; readonly revoked: string; readonly launch: string } & OfRun)
  | ({ readonly kind: 'cloud-stop'; readonly isSourceMarked?: true } & OfRun)
  | ({ readonly kind: 'cloud-abort' } & OfRun)
  /** Follows an Abort once the target is confirmed gone, or on an operator's word in `fence`. */
  | ({ readonly kind: 'cloud-return'; readonly fence?: string } & OfRun)
  /** The target is healthy. `cloud` is null if it is a host. */
  | ({ readonly kind: 'cloud-settle'; readonly cloud: CloudResidence | null } & OfRun)
  | {
      readonly kind: 'cloud-adopt'; readonly vm: VmName; readonly spec: VmSpec;
      readonly cloud: CloudResidence;
    }
  /** Gives a VM to a cloud after a won seal, before its launch is requested. */
  | ({ readonly kind: 'cloud-recover'; readonly spec: VmSpec; readonly cloud: CloudResidence }
    & Claim)
  /** The two ends of a recovery's launch, of which the ledger accepts only one. */
  | ({ readonly kind: 'cloud-keep' | 'cloud-revoke' } & OfRun)
  /** Replaces that launch, once the provider has revoked it. */
  | ({ readonly kind: 'cloud-relaunch'; readonly cloud: CloudResidence } & OfRun)
  | ({ readonly kind: 'cloud-launched'; readonly instance: string } & CloudAddresses & OfRun)
  /** Forgets a VM that is in a cloud. */
  | { readonly kind: 'cloud-release'; readonly vm: VmName; readonly epoch: number };

/** A VM that arrives from a cloud reaches no network until its move is settled. */
export const isQuarantined = ({ cloudMove }: CloudTenure): boolean =>
  cloudMove?.stage === 'committed' || cloudMove?.stage === 'revoking';
