/** What a lab sees of a test cloud: a local server that speaks one provider's wire protocol. */
import type { CloudConfig, CloudProvider } from '../../contracts/cloud/config.ts';

export interface TestCloudOptions {
  readonly provider: CloudProvider;
  /** Holds its disks and logs. It is created, and removed by `stop`. */
  readonly directory: string;
  /** The address to listen on. Default: 127.0.0.1. */
  readonly address?: string;
  /** Default: true. Otherwise VMs only change their power state, and QEMU never starts. */
  readonly boots?: boolean;
  /** TCP ports of guests that `guestPort` can reach. Default: 22, 6379 and 7070. */
  readonly guestPorts?: readonly number[];
}

/** Switches that a test may change at any time. Each fault takes the provider's own form. */
export interface CloudFaults {
  /** New resources stay pending, and on AWS unlisted, for this long. Keep it below 200. */
  lagMs: number;
  /** Listings return at most this many items a page. */
  pageSize: number;
  /** Called for each request, with the provider's name of it, such as `RunInstances`. */
  onRequest: (operation: string, request: WireRequest) =>
  RequestFault | undefined | Promise<RequestFault | undefined>;
  /** AWS: the account encrypts all snapshots, whose unwritten blocks are then not zeros. */
  encryptsByDefault: boolean;
  hasCapacity: boolean;
  vcpuQuota: number;
  hasExpiredCredentials: boolean;
  /** Permissions that the identity lacks, such as `ec2:RunInstances`. */
  deniedPermissions: string[];
}

/** `lose-answer` carries the request out and then drops the connection. */
export type RequestFault = 'throttle' | 'server-error' | 'lose-request' | 'lose-answer';

export interface WireRequest {
  readonly method: string;
  readonly url: URL;
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly body: Buffer;
}

export interface TestCloud {
  /** A small instance type that it offers. */
  readonly instanceType: string;
  /** The permissions that its requests have needed so far. */
  readonly permissionsUsed: ReadonlySet<string>;
  /** For `openCloud`, also in another process: it names the endpoint and static credentials. */
  readonly config: CloudConfig;
  readonly faults: CloudFaults;
  /** The operation of every request so far. */
  readonly requests: readonly string[];
  /** Bytes of request bodies and response bodies so far. */
  readonly traffic: { readonly bytesIn: number; readonly bytesOut: number };
  /** `KIND ID` of everything that clients created and that still exists. */
  leftovers(): string[];
  /** Ids of the VMs that are powered on. */
  runningVms(): string[];
  /** The port on 127.0.0.1 that leads to a guest's port. Null while it is off or isolated. */
  guestPort(vm: string, port: number): number | null;
  /** The raw files of a VM's disks, the boot disk first. */
  diskFiles(vm: string): string[];
  /** Creates a running VM without NovaCron's tags from raw disk files, and returns its id. */
  createForeignVm(diskFiles: readonly string[]): Promise<string>;
  stop(): Promise<void>;
}
