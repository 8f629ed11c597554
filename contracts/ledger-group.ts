/** The members of a replicated ledger, as operators inspect and change them. */
import type { FirewallAnswer, FirewallQuery } from './firewall/rules.ts';
import type { ProjectEntry } from './api/project.ts';
import type { HostJournal } from './edge/journal.ts';
import type { HostProblem } from './host-health.ts';
import type { HostName, VmName } from './identity.ts';
import type { LedgerBackup } from './ledger-backup.ts';
import type { ReconcileRequest, RestoreView, VmCopy } from './ledger/restore.ts';
import type { HostHeartbeat, HostPoll, VmEntry } from './ownership.ts';
import type { RecordQuery, RecordSet } from './api/records.ts';
import type { SiteOutcome } from './sites/ownership.ts';
import type { PermitQuery, VolumePermit } from './guest/volume-permit.ts';
import type { ReportReply, StatusReport } from './status/reports.ts';

export interface LedgerMemberView {
  /** Never reused, not even for the same machine after it has lost its stateDir. */
  readonly id: number;
  readonly name: string;
  readonly address: string;
  /** A `learner` replicates but does not vote yet; `outside` is only in the configuration. */
  readonly role: 'voter' | 'learner' | 'outside';
  readonly decides: boolean;
  /** Number of log entries that it is not known to have. */
  readonly behind: number;
  /** Time since the leader last heard from it. */
  readonly silentForMs: number;
}

export interface LedgerGroupView {
  readonly members: readonly LedgerMemberView[];
  /** The intended voters while a membership change is in progress. */
  readonly wanted: readonly number[] | null;
}

/** The owner of a VM, with evidence that others can verify. */
export interface OwnerProof {
  readonly version: 1;
  readonly entry: VmEntry;
  /** SHA-256, hex, of the entry as JSON with sorted keys and no white space. */
  readonly digest: string;
  /** Index of the newest ledger log entry at the time of the reply. */
  readonly index: number;
  /** Log entry that last changed the VM; null after a restore or from an older ledger. */
  readonly line: number | null;
  /** Log entry that gave the VM to its owner in this epoch, and its time; null as for `line`. */
  readonly tenure: { readonly line: number; readonly atMs: number } | null;
  /**
   * Null if no lease binds the VM. `ageMs` counts from the last renewal, or from when this ledger
   * became leader if that is later. After `outAfterMs` another host may get the VM.
   */
  readonly lease: { readonly ageMs: number; readonly outAfterMs: number } | null;
  /**
   * Null for a single ledger process. Otherwise a majority confirmed this leader after the request.
   * `index` is the position in the group's log that the reply reflects.
   */
  readonly group: {
    readonly term: number;
    readonly index: number;
    /** A member that is not `behind` has the whole log on its disk. */
    readonly members: readonly LedgerMemberView[];
  } | null;
  /**
   * The signed statement of the group of sites on who owns the VM, which anybody can verify. Null
   * if it did not arrive in time; absent for a VM that only this site knows.
   */
  readonly outcome?: SiteOutcome | null;
}

/** Administrative operations of a ledger. */
export interface LedgerKeeping {
  /** Failures: ownership/role, ownership/outdated. */
  listProjects(): Promise<readonly ProjectEntry[]>;
  /** Linearizable. Failures: ownership/role, ownership/outdated. */
  readRecords(query: RecordQuery): Promise<RecordSet>;
  /** Leaves out the VMs whose digest is known. Failures: ownership/role, ownership/outdated. */
  readFirewalls(queries: readonly FirewallQuery[]): Promise<readonly FirewallAnswer[]>;
  /**
   * For a host: the key for new files of an encrypted VM, or the one that existing files name.
   * Failures: vm/locked, ownership/role.
   */
  readVmKey(vm: VmName, keyId?: string): Promise<VmKey>;
  /** Returns null for a single ledger process. */
  readGroup(): Promise<LedgerGroupView | null>;
  /**
   * Starts a change to these voters and returns at once; repeat it until the change is complete.
   * Failures: ownership/role, input/invalid (a single process, or an unconfigured member).
   */
  changeMembers(voters: readonly number[]): Promise<LedgerGroupView>;
  /**
   * Starts a leadership transfer and returns at once; repeat it until that voter leads. Failures:
   * ownership/role, ownership/outdated, input/invalid (a single process, or not a voter).
   */
  transferLead(to: number): Promise<LedgerGroupView>;
  /**
   * Carries out an operator's decisions on held VMs, if any, and returns what is still held.
   * Failures: ownership/role, ownership/outdated, input/invalid.
   */
  reconcile(request?: ReconcileRequest): Promise<RestoreView>;
  /** For a host: replaces its report of a held VM. Returns those of its VMs that are still held. */
  updateCopy(copy: VmCopy): Promise<readonly VmName[]>;
  /** Includes every earlier decision. Failures: ownership/role, ownership/outdated. */
  takeBackup(): Promise<LedgerBackup>;
  /** Linearizable; null for an unknown VM. Failures: ownership/role, ownership/outdated. */
  proveOwner(vm: VmName): Promise<OwnerProof | null>;
  /**
   * Distributes the authority's signed revocation list to all processes. Returns false if the
   * ledger has this list or a newer one. Failures: ownership/role, ownership/outdated,
   * input/invalid (another authority's, or too large), host/files (it cannot be stored).
   */
  publishRevocations(packed: string): Promise<boolean>;
  /** For each query, the VM's permit unless it is known or absent. Failure: ownership/outdated. */
  volumePermits(queries: readonly PermitQuery[]): Promise<readonly (VolumePermit | null)[]>;
  /** Returns the revocation list if it is newer than `thanMs`. Any role may call it. */
  newerRevocations(thanMs: number): Promise<string | null>;
  /**
   * For a host, as its heartbeat: waits up to `edgeTiming.pollHoldMs` until its entry or its VMs
   * differ from the answer `after`. Null if they do not. Failure: ownership/outdated.
   */
  pollHost(after: number | null): Promise<HostPoll | null>;
  /**
   * For a host: replaces its failing health checks. Returns the ledger's time of day in ms, or null
   * from a ledger that is too old to keep them.
   */
  reportHealth(problems: readonly HostProblem[]): Promise<number | null>;
  /** For a host or a control worker. Failures: input/invalid, ownership/role, host/unknown. */
  reportStatus(report: StatusReport): Promise<ReportReply>;
  /** Like `listHosts`, at a fiftieth of its size. */
  listHeartbeats(): Promise<readonly HostHeartbeat[]>;
  /** Null for a host that has not reported. Failures: ownership/role, ownership/outdated. */
  readJournal(host: HostName): Promise<HostJournal | null>;
}

/** Members send ten heartbeats a second. */
export const memberSilentMsMax = 2_000;
/** Under load, a member that keeps up still trails by the entries that are on their way. */
const behindCountMax = 100;

export const keepsUp = ({ silentForMs, behind }: LedgerMemberView): boolean =>
  silentForMs <= memberSilentMsMax && behind <= behindCountMax;

export interface VmKey {
  readonly key: string;
  /** Stored beside the files: the VM's `createdAtMs` and a digest of the key. */
  readonly id: string;
}

/** In the detail of `vm/locked` if the key is lost, and not just refused to this host. */
export const unknownKeyText = 'a key that this ledger does not have';
