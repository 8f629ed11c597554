/**
 * Input and output of placement/. Workflow histories hold these values, so a new field is optional
 * and its absence keeps the earlier decision.
 */
import type { ReportedConnectivity } from './placement/connectivity.ts';
import type { FailureCode } from './failures.ts';
import type { HostName, VmName } from './identity.ts';
import type { Labels, PlacementPolicy, VmPlacement } from './placement/rules.ts';

/** A host as a candidate for VMs. */
export interface PlacementHost extends Partial<ReportedConnectivity> {
  readonly host: HostName;
  readonly cordoned: boolean;
  /** Its runner has not been heard from for longer than a restart takes. */
  readonly silent: boolean;
  /** It accepts no connections, and gets only the VMs that are created on it by name. */
  readonly edge?: boolean;
  /** The ledger reaches it but other hosts do not, so a migration may find no route. */
  readonly suspected?: boolean;
  readonly segments: readonly string[];
  readonly machineTypes: readonly string[];
  readonly cpuFlags: readonly string[];
  /** Absent for a runner that knows no optional hardware. */
  readonly features?: readonly string[];
  /** Kernel and devices can track dirty memory from outside. */
  readonly tracks: boolean;
  /** Total memory for VMs, and the free part of it. */
  readonly memoryBytes: number;
  readonly memoryFreeBytes: number;
  /** Free disk space if all VMs that came since the host's report filled their disks. */
  readonly diskFreeBytes: number;
  /** Free disk space in that report. */
  readonly diskReportedBytes?: number;
  readonly labels?: Labels;
  /**
   * Its VMs that have labels or rules, including those on their way to it. VMs that no rule ties to
   * the ones to be placed may be left out.
   */
  readonly residents?: readonly Resident[];
  /** Its VMs with the rule `spare` that were left out, and the largest need of any such VM. */
  readonly otherSpare?: { readonly count: number; readonly slotBytes: number };
  /** Memory that its stopped VMs would need. */
  readonly stoppedBytes?: number;
  /** Its limit of running vCPUs, from the label `vcpus`, and the free part of it. */
  readonly vcpus?: { readonly limit: number; readonly free: number };
  /** The flag `placement` is off on it. */
  readonly ignoresPolicies?: boolean;
  /** Load average per core, from gossip. */
  readonly load?: number;
}

/** What the rules of other VMs need to know about a VM. */
export interface Resident {
  readonly vm: VmName;
  readonly memoryBytes: number;
  readonly project?: string;
  readonly labels?: Labels;
  readonly rules?: readonly string[];
  /** It is migrating away from this host. */
  readonly isLeaving?: true;
}

/** A VM as something to be placed. */
export interface PlacementVm extends Resident {
  readonly host: HostName;
  readonly vcpuCount?: number;
  /** Size of its local disks when they are full. */
  readonly diskBytes: number;
  /**
   * The disks may hold far less, which only the target's preflight knows. So `diskBytes` ranks
   * hosts but excludes none. Absent in the histories of earlier versions.
   */
  readonly isThin?: boolean;
  /** It is stopped and migrates offline, which needs neither memory nor dirty tracking. */
  readonly offline?: true;
  readonly machineType: string;
  /** See `hardwareNeeds`; absent if there are none. */
  readonly needs?: readonly string[];
  readonly segments: readonly string[];
  /** The repository that protects it. */
  readonly repository?: string;
  readonly policy?: PlacementPolicy;
  readonly burst?: VmPlacement['burst'];
  /** Hosts that hold a baseline of it, so that a migration there sends less. */
  readonly baselineHosts?: readonly HostName[];
  /** The solver's choice, which ranks first if it passes the filters. */
  readonly planned?: HostName | undefined;
}

/** The reason why a host cannot take a VM. */
export interface PlacementRefusal {
  readonly host: HostName;
  readonly code: FailureCode;
  readonly detail: string;
}
export interface PlannedMigration {
  readonly vm: VmName;
  readonly source: HostName;
  readonly target: HostName;
}
export interface Placement {
  readonly moves: readonly PlannedMigration[];
  /** VMs that no host takes now, each host with its first reason. */
  readonly unplaced: readonly {
    readonly vm: VmName; readonly refusals: readonly PlacementRefusal[];
  }[];
}
