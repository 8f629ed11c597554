/**
 * What NovaCron needs from a cloud. An adapter keeps no state: any worker may repeat any method
 * with the same arguments, after a crash or a lost answer, and gets the same resource. Methods
 * return when the provider has finished, and fail with a CloudError. Their results are plain JSON
 * without secrets, so they may be stored in a workflow history.
 */
import type { CloudProvider } from './config.ts';
import type { CloudErrorKind } from './errors.ts';

/** Determines names, tags and idempotency tokens. Never derive it from an activity's attempt. */
export interface CloudKey {
  /** The unit of sweeping, such as one move or one drill: see `cloudRunPattern`. A UUID fits. */
  readonly run: string;
  /** Any text that is unique among the run's calls of one method, such as `vda/round-2`. */
  readonly name: string;
}

export const cloudRunPattern = /^[a-z0-9][a-z0-9-]{0,39}$/;

/** In the order in which they can be removed. */
export const resourceKinds = [
  'vm', 'nic', 'disk', 'image', 'point', 'firewall', 'subnet', 'network',
] as const;
export type ResourceKind = (typeof resourceKinds)[number];
/** What no VM needs once it has been launched. */
export const uploadKinds: readonly ResourceKind[] = ['image', 'point'];

/** A resource that an adapter created. */
export interface CloudResource {
  readonly kind: ResourceKind;
  readonly id: string;
  readonly run: string;
}

/** The content of one disk at one time, kept by the provider. */
export interface DiskPoint extends CloudResource {
  readonly kind: 'point';
  /** Padded with zeros to the provider's unit. */
  readonly sizeBytes: number;
}

export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

/** A disk that does not change while it is read. `open` returns one and `write` takes one. */
export interface DiskSource {
  readonly sizeBytes: number;
  /**
   * The ranges that may differ from the earlier point, or from zeros if there is none. They
   * ascend, do not overlap, and have any alignment.
   */
  ranges(): AsyncIterable<ByteRange> | Iterable<ByteRange>;
  /** Reads any part of the disk, also outside `ranges`. Several reads run at once. */
  read(offset: number, length: number): Promise<Uint8Array>;
}

/** How far a `write` has come. Keep the latest in the heartbeat and pass it as `resume`. */
export interface WriteProgress {
  /** Everything below this offset is stored. */
  readonly offset: number;
  /** Blocks and payload bytes that were sent for it. */
  readonly blocks: number;
  readonly bytesSent: number;
}

export interface WriteRequest {
  readonly key: CloudKey;
  /** Must have the same ranges and bytes on every attempt with this key. */
  readonly source: DiskSource;
  /** The latest written point of the same disk, with the same run and size. Absent: zeros. */
  readonly parent?: DiskPoint | undefined;
  readonly resume?: WriteProgress | undefined;
  readonly onProgress?: ((progress: WriteProgress) => void) | undefined;
}

export type Firmware = 'bios' | 'uefi';

export interface InstanceType {
  readonly name: string;
  readonly vcpus: number;
  readonly memoryBytes: number;
  readonly firmware: readonly Firmware[];
  /** False for GPU, storage, HPC and other special families, which are used only if named. */
  readonly isGeneral: boolean;
}

export interface VmShape {
  readonly instanceType: string;
  readonly firmware: Firmware;
  /** The boot disk comes first. */
  readonly diskBytes: readonly number[];
}

/** `move-in` also stands for a drill and a recovery. For `move-out`, the VM exists already. */
export type CloudPurpose = 'move-in' | 'move-out' | 'standby';

/** A reason why the account cannot take the VM. */
export interface CloudFinding {
  readonly kind: CloudErrorKind;
  readonly detail: string;
}

export interface PrepareRequest {
  readonly key: CloudKey;
  readonly instanceType: string;
  readonly firmware: Firmware;
  /** Written points, which may belong to another run; the boot disk first. They stay unchanged. */
  readonly disks: readonly DiskPoint[];
  /** From `isolate`. Absent: the configured subnet, with all traffic blocked until `connect`. */
  readonly network?: IsolatedNetwork | undefined;
}

/** Everything that a VM needs in order to be launched. */
export interface PreparedVm extends PrepareRequest {
  /** The provider's ids of the parts, for the adapter. */
  readonly parts: Readonly<Record<string, string>>;
}

/** A network whose VMs reach each other and nothing else. */
export interface IsolatedNetwork {
  readonly network: string;
  readonly subnet: string;
  readonly firewall: string;
}

export type Power = 'starting' | 'running' | 'stopping' | 'stopped';

export interface CloudVm extends VmShape {
  /** AWS: the instance id. Azure and GCP: the VM's name in the configured group or zone. */
  readonly id: string;
  readonly power: Power;
  readonly privateAddress: string | null;
  readonly publicAddress: string | null;
}

/** Fixed properties of a provider. */
export interface CloudTraits {
  /** `write` sends whole blocks of this size. */
  readonly blockBytes: number;
  /** Disks grow to a multiple of this size. */
  readonly diskUnitBytes: number;
  readonly diskBytesMax: number;
  /** The shortest sustainable time between two written points, and two captures, of one disk. */
  readonly writeIntervalMsMin: number;
  readonly captureIntervalMsMin: number;
  /** Whether a capture of a running VM takes all its disks at the same instant. */
  readonly capturesDisksTogether: boolean;
  /** Linux modules that a guest needs: in its initramfs, and anywhere. */
  readonly diskDrivers: readonly string[];
  readonly networkDrivers: readonly string[];
}

/** What `cloud verify` has made when it runs the probes. A probe leaves all of it as it is. */
export interface ProbeScene {
  readonly cloud: CloudAdapter;
  /** A key of this probe alone. The last sweep removes what `owned` lists of its run. */
  key(name: string): CloudKey;
  /** It runs in an isolated network, from two written points of 1 GiB. */
  readonly vm: CloudVm;
  readonly prepared: PreparedVm;
  /** Captures of its disks, which have been read. */
  readonly captured: readonly DiskPoint[];
}

export interface ProbeAnswer {
  readonly holds: boolean;
  /** What the provider did, in one sentence without secrets. */
  readonly seen: string;
}

/** The steps of `cloud verify` whose success alone can confirm an assumption. */
export type ProbedStep = 'write' | 'prepare' | 'boot' | 'read' | 'read-changes' | 'revoke';

export interface CloudProbe {
  /** A stable name, such as `composed-archive`. */
  readonly id: string;
  /** One sentence that is true if the adapter is right. */
  readonly assumption: string;
  /** An experiment of its own takes at most five minutes and a cent. */
  readonly settledBy: ProbedStep | ((scene: ProbeScene) => Promise<ProbeAnswer>);
}

export interface CloudAdapter {
  readonly provider: CloudProvider;
  /** The same adapter, whose requests and waits end when the signal aborts. */
  withSignal(signal: CloudSignal): CloudAdapter;
  /** Waits until listings show everything that was created before the call. */
  awaitListings(): Promise<void>;

  /**
   * Checks sign-in, region, rights, quota and limits, and creates nothing. Empty: all is well.
   * The default purpose is `move-in`. `others` launch together with the VM, and share its quotas.
   */
  preflight(vm?: VmShape, purpose?: CloudPurpose, others?: readonly VmShape[]):
    Promise<CloudFinding[]>;
  /** The configured zone's x86-64 types that work with the drivers of `CloudTraits`. */
  instanceTypes(): Promise<InstanceType[]>;
  /** Any x86-64 type, also one that `instanceTypes` leaves out. Null: there is none. */
  describeType(name: string): Promise<InstanceType | null>;
  /** What the adapter assumes and only a real account can confirm. It sends no request. */
  probes(): CloudProbe[];

  /** Uploads a full copy or a round of changes. */
  write(request: WriteRequest): Promise<DiskPoint>;
  /**
   * Removes or undoes whatever a `write` with this key left, finished or not, so that a `write`
   * with a new key can follow `parent`.
   */
  discardWrite(key: CloudKey, parent?: DiskPoint): Promise<void>;
  /** Snapshots all disks of a running or stopped VM; the boot disk comes first. */
  capture(vm: string, key: CloudKey): Promise<DiskPoint[]>;
  /** Reads a captured point. `since` is an earlier capture of the same disk. */
  open(point: DiskPoint, since?: DiskPoint): Promise<DiskSource>;

  isolate(key: CloudKey): Promise<IsolatedNetwork>;
  /** Makes the image, disks and NIC. Nothing runs yet, so it can precede the ledger's commit. */
  prepare(request: PrepareRequest): Promise<PreparedVm>;
  /**
   * Starts the VM and waits until it is powered on. After any failure it may still start. A launch
   * that the provider has ended fails with its cause: `capacity`, `quota` or `rejected`.
   */
  launch(vm: PreparedVm): Promise<CloudVm>;
  /**
   * Settles a launch, whatever its outcome: deletes the VM if it exists, then a part without which
   * a delayed launch request must fail. On return no VM of this launch runs or can start.
   */
  revoke(vm: PreparedVm): Promise<void>;
  /** Lifts the traffic block of a VM in the configured subnet. */
  connect(vm: PreparedVm): Promise<void>;

  /** These seven also take VMs that NovaCron did not create. Null: there is no such VM. */
  describe(vm: string): Promise<CloudVm | null>;
  /** The end of the serial console's output, at least its last 64 KB. */
  console(vm: string): Promise<string>;
  /** Waits until it is stopped. Without `force`, and on GCP, the guest may first shut down. */
  stop(vm: string, force: boolean): Promise<void>;
  start(vm: string): Promise<void>;
  /**
   * Marks the VM as the cluster's, atomically at the provider. It fails with `rejected`, naming the
   * holder, if another cluster has it. A copy of the VM does not inherit the mark.
   */
  claim(vm: string, cluster: string): Promise<void>;
  /** Removes the cluster's own mark, if there is one, also after the VM has been deleted. */
  unclaim(vm: string, cluster: string): Promise<void>;
  /** The cluster that has claimed it. `remove` and `revoke` delete the mark with the VM. */
  holder(vm: string): Promise<string | null>;

  /**
   * What the configured owner created and still exists, of one run or of all. The proof is a mark
   * that the creating request set, and that does not hold for a copy with the same tags.
   */
  owned(run?: string): Promise<CloudResource[]>;
  /** What has the owner's tags without that proof, such as a backup. It is never deleted. */
  unproven(run?: string): Promise<CloudResource[]>;
  /** Deletes it if it exists. Refuses a resource that `owned` would not list. */
  remove(resource: CloudResource): Promise<void>;
  /** Removes those of the points that are cheaper to remove at once, and returns them. */
  removeTogether?(points: readonly CloudResource[]): Promise<CloudResource[]>;
}

/** An AbortSignal, which this folder's libraries do not declare. */
export interface CloudSignal {
  readonly aborted: boolean;
}
