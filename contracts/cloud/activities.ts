/** The steps of migrations to, from and between clouds. */
import type { FailureReport } from '../failures.ts';
import type { VmName } from '../identity.ts';
import type { SessionProgress } from '../migration.ts';
import type { VmEntry } from '../ownership.ts';
import type { FoundPoint, PointSource } from '../recovery/restore.ts';
import type { VmSpec } from '../runner.ts';
import type {
  CloudFinding, CloudKey, CloudPurpose, CloudResource, CloudVm, DiskPoint, IsolatedNetwork,
  PreparedVm, PrepareRequest, VmShape, WriteProgress,
} from './adapter.ts';
import type { Needs, PriceList } from './cost.ts';
import type { GuestFacts } from './guest.ts';
import type { CloudEvent } from './ownership.ts';
import type { CloudName } from './places.ts';
import type { Conformance } from './verification.ts';

/** Where a copy stands. It survives a pause in the workflow, and a crash in the heartbeat. */
export interface CopyCursor {
  readonly diskIndex: number;
  readonly write: WriteProgress | null;
  /** Of the finished disks. */
  readonly bytesSent: number;
  readonly changedBytes: number;
  /** An upload's results so far. */
  readonly disks: readonly DiskPoint[];
  /** A download's newest point. */
  readonly sequence: number;
}

export interface CopyStep {
  readonly cloud: CloudName;
  readonly run: string;
  readonly round: number;
  readonly cursor: CopyCursor | null;
  readonly bandwidthBytesPerSecond: number;
  /** Sent in earlier rounds, for the progress display. */
  readonly bytesBefore: number;
}

/** A cancelled copy returns too, with `isDone` false. */
export interface CopyResult {
  readonly isDone: boolean;
  readonly cursor: CopyCursor;
  readonly progress: SessionProgress;
}

export interface InCloud {
  readonly cloud: CloudName;
}
export type OfInstance = InCloud & { readonly instance: string };
type OfLaunch = InCloud & { readonly prepared: PreparedVm };

export type OfCluster = OfInstance & { readonly cluster: string };
type OfRuns = InCloud & { readonly run?: string | undefined };

export interface ClaimRequest extends OfCluster {
  /** A cluster that the operator declares lost. */
  readonly takeFrom?: string | undefined;
  /** Refuses a stopped VM without a mark, which another cluster's move may have left. */
  readonly isForMove?: boolean;
}

/** With the run, it determines the keys of an upload's writes. */
export interface UploadName {
  readonly vm: string;
  readonly disks: readonly string[];
  readonly round: number;
}

export interface TypeChoice {
  readonly instanceType: string;
  readonly hourlyUsd: number | null;
}

export interface AccountCheck {
  readonly findings: readonly CloudFinding[];
  readonly prices: PriceList | null;
}

/** A copy of a point's disks in a helper guest. */
export interface GuestCopy {
  readonly point: PointSource;
  readonly run: string;
  /** `prepare` does so before the inspection. */
  readonly mode: 'inspect' | 'prepare';
  /** The MAC address of the VM's first card, if its target is a host. */
  readonly hostMac?: string | undefined;
  readonly timeoutMs?: number;
}

/** Steps on the cloud worker's queue. All are idempotent and send heartbeats. */
export interface CloudActivities {
  /** Chooses the instance type and checks the account for it. Creates nothing. */
  surveyCloud(input: InCloud & {
    readonly vm: (Needs & { readonly diskBytes: readonly number[] }) | null;
    readonly instanceType?: string | undefined;
  }): Promise<AccountCheck & {
    readonly instanceType: string | null; readonly hourlyUsd: number | null;
    readonly nextChoices?: readonly TypeChoice[];
  }>;
  /** Checks the account for all these VMs together. */
  checkAccount(
    input: InCloud & { readonly purpose: CloudPurpose; readonly vms: readonly VmShape[] },
  ): Promise<AccountCheck>;
  /** Checks a move out. `obstacle` is why the cluster could not claim the VM. */
  checkSource(input: OfCluster):
    Promise<AccountCheck & { readonly obstacle: FailureReport | null }>;
  findNewest(input: {
    readonly repository: string; readonly vm: VmName;
    /** For a member of a consistency group, its point in the last complete set. */
    readonly inGroupSet?: boolean;
  }): Promise<FoundPoint>;
  /** Writes a point's disks, or their changes since `parent`, to the cloud. */
  uploadDisks(input: CopyStep & {
    readonly point: PointSource;
    readonly parent: { readonly point: PointSource; readonly disks: readonly DiskPoint[] } | null;
  }): Promise<CopyResult>;
  /** Removes what a failed upload has left, so that the next one can follow `parents`. */
  discardUpload(input: InCloud & UploadName & {
    readonly run: string; readonly parents: readonly DiskPoint[];
  }): Promise<void>;
  captureDisks(input: OfInstance & { readonly key: CloudKey }): Promise<DiskPoint[]>;
  /** Adds captured disks, or their changes, to the run's staging branch. */
  downloadDisks(input: CopyStep & {
    readonly repository: string; readonly spec: VmSpec; readonly disks: readonly DiskPoint[];
    readonly since: readonly DiskPoint[] | null;
  }): Promise<CopyResult>;
  /** Why this worker cannot run a helper guest, or null. */
  findHelperObstacle(input: object): Promise<string | null>;
  /** Keeps nothing of the copy. Failure: cloud/guest. */
  inspectCopy(input: GuestCopy): Promise<GuestFacts>;
  /** Stores the prepared copy as a point, until `releasePoints`. Failure: cloud/guest. */
  prepareCopy(input: Omit<GuestCopy, 'mode'>):
    Promise<{ readonly guest: GuestFacts; readonly point: PointSource }>;
  /** Removes the run's pins on `vm`, its prepared copy and its staging branch. */
  releasePoints(input: {
    readonly repository: string; readonly run: string; readonly vm: string;
  }): Promise<void>;
  isolateNetwork(input: InCloud & { readonly key: CloudKey }): Promise<IsolatedNetwork>;
  prepareInstance(input: InCloud & PrepareRequest): Promise<PreparedVm>;
  launchInstance(input: OfLaunch): Promise<CloudVm>;
  revokeInstance(input: OfLaunch): Promise<void>;
  connectInstance(input: OfLaunch): Promise<void>;
  /** Waits for the text. `seen` is the end of the console if it did not come. */
  awaitConsole(input: OfInstance & { readonly text: string; readonly timeoutMs: number }):
    Promise<{ readonly passed: boolean; readonly seen: string }>;
  /** Failure: cloud/not-found. */
  describeInstance(input: OfInstance): Promise<CloudVm & { readonly needs: Needs }>;
  stopInstance(input: OfInstance): Promise<void>;
  startInstance(input: OfInstance): Promise<void>;
  readHolder(input: OfInstance): Promise<string | null>;
  /** False: the worker is too old to set marks. Failure: cloud/claimed. */
  claimInstance(input: ClaimRequest): Promise<boolean>;
  /** Fails with cloud/claimed if the VM exists, and no longer has the cluster's mark. */
  confirmClaim(input: OfCluster): Promise<'marked' | 'deleted'>;
  unclaimInstance(input: OfCluster): Promise<void>;
  listResources(input: OfRuns): Promise<CloudResource[]>;
  /** What only has the tags of such a resource, as a backup does. */
  listUnproven(input: OfRuns): Promise<CloudResource[]>;
  removeResources(input: InCloud & { readonly resources: readonly CloudResource[] }): Promise<void>;
  /** Removes what a run created; with `keepVms`, only what its VMs do not need. */
  sweepRun(input: InCloud & { readonly run: string; readonly keepVms?: boolean }): Promise<void>;
  describePolicy(input: InCloud): Promise<object>;
  verifyAdapter(input: InCloud & { readonly run: string; readonly instanceType: string }):
    Promise<Conformance>;
}

/** Steps on the control worker's queue. */
export interface CloudControlActivities {
  /** `isAbandoned`: a move is open, and its workflow has ended. Failure: vm/unknown. */
  readCloudVm(input: { readonly vm: VmName }): Promise<{
    readonly entry: VmEntry; readonly isAbandoned: boolean;
    readonly repositories: readonly string[];
  }>;
  /** Returns the entry afterwards; null after a release. */
  recordCloudEvent(event: CloudEvent): Promise<VmEntry | null>;
  /** The spec under which an adopted VM would run on this cluster's hosts. */
  specifyAdoptedVm(input: {
    readonly vm: VmName; readonly needs: Needs; readonly diskBytes: readonly number[];
    readonly segment?: string | undefined;
  }): Promise<VmSpec>;
  /** For each of these runs, who uses it; also the VMs whose open move has no workflow. */
  findRunUsers(input: { readonly runs: readonly string[] }): Promise<{
    readonly users: Readonly<Record<string, string>>; readonly abandoned: readonly VmName[];
    /** Those whose VM is launched and not moving. Histories of release 0.2.0 lack it. */
    readonly settled?: readonly string[];
    /** Their entries name no run, though one may have created them. Those histories lack it too. */
    readonly adopted?: readonly (OfInstance & { readonly vm: VmName })[];
  }>;
}

/** Steps on a host's queue, through the guest agent. Failures: vm/agent, cloud/guest. */
export interface GuestActivities {
  inspectGuest(input: { readonly vm: VmName }): Promise<GuestFacts>;
  prepareGuest(input: { readonly vm: VmName }): Promise<void>;
}

/** A move's captures have a run of their own, which is swept without touching its target. */
export const captureRunOf = (run: string): string => `${run}-source`;
export const isCaptureRun = (run: string): boolean => run.endsWith(captureRunOf(''));
/** Holds the run's prepared copy, beside the point that it was made from. */
export const preparedBranch = (run: string): string => `${run}-guest`;
/** A drill, a standby or a verification runs under this workflow id, and so keeps its run. */
export const cloudRunWorkflowId = (run: string): string => `cloud-run/${run}`;
