/**
 * VM ownership: the ledger's entries, the events that change them, and the records that hosts sign.
 * The model-checked rules are in docs/design/ownership.md; this file only has the types.
 */
import type { ProjectEvent } from './api/project.ts';
import type { CloudEvent, CloudTenure } from './cloud/ownership.ts';
import type { EdgeEvent, PendingCommand } from './edge/host.ts';
import type { HostJournal } from './edge/journal.ts';
import type { EditMode } from './guest/edit.ts';
import type { SpecVersion } from './guest/spec-versions.ts';
import type { LibvirtEvent, LibvirtResidence } from './libvirt/residence.ts';
import type { RemoteTarget } from './migration/remote-target.ts';
import type {
  HostName, Identity, Incarnation, MigrationId, SiteVm, VmName,
} from './identity.ts';
import type { VmPlacement } from './placement/rules.ts';
import type { HostSettings, SettingsPatch } from './rollout/settings.ts';
import type { Protection } from './recovery/protection.ts';
import type { RecoveryRecord } from './recovery/recovery.ts';
import type { RecordEvent } from './api/records.ts';
import type { RepositoryEntry } from './recovery/repository.ts';
import type { HostProblem } from './host-health.ts';
import type { HostFacts, VmSpec } from './runner.ts';
import type { Reports } from './status/reports.ts';
import type { HostLoad, VmKey } from './vm-index/query.ts';

/** The record that source (Quiesced) and target (Ready) sign. Commit requires equal records. */
export interface TransferRecord {
  readonly version: 1;
  readonly migration: MigrationId;
  readonly epoch: number;
  /** Multiset digest over (page number, page), hex; see native/core/src/digest.rs. */
  readonly digest: string;
  /** Digest over the list of pages that post-copy will bring, hex; '' for pre-copy. */
  readonly missingDigest: string;
  readonly missingPageCount: number;
  /** Writes sent to (applied by) the target's disk endpoint, one number a disk in spec order. */
  readonly ioSequence: readonly number[];
  /** Ed25519 over the canonical JSON of the fields above, by the host's certificate key, base64. */
  readonly signature: string;
}

export type VmPhase = 'absent' | 'owned' | 'preparing' | 'unsettled';

/** How a migration id ended; it never changes once set (P5). */
export type MigrationEnd = 'committed' | 'aborted' | 'reverted';

/** A VM's name in the group of sites, and the epoch under which this site has it, or 0. */
export interface SiteTenure {
  readonly vm: SiteVm;
  readonly epoch: number;
}

/** The ledger's entry of one VM. `epoch` is the fencing token (epoch.ts). */
export interface VmEntry extends CloudTenure {
  readonly version: 1;
  readonly vm: VmName;
  readonly phase: VmPhase;
  readonly epoch: number;
  /** Null when the VM is deleted, and when another site, a cloud or libvirt has it. */
  readonly owner: HostName | null;
  /** Set while libvirt manages the VM. `desired` and `spec` then follow the domain. */
  readonly libvirt?: LibvirtResidence | undefined;
  /** Set if other sites may take the VM over: its host leases then end with the site's lease. */
  readonly site?: SiteTenure | undefined;
  /** Former name in the group of sites. The VM can rejoin only under this name. */
  readonly knownAs?: SiteVm | undefined;
  /** Sequence number of the latest permitted change of recovery sites; absent if there is none. */
  readonly naming?: number | undefined;
  /** Owner before the last Commit, Revert or Failover. */
  readonly previous: HostName | null;
  /** Open migration (preparing, unsettled), else the last one. */
  readonly migration: MigrationId | null;
  readonly target: HostName | null;
  /** That migration is of a stopped VM: only its files are copied. */
  readonly offline?: true | undefined;
  /** Location of the target, if it is at another site. */
  readonly far?: RemoteTarget | undefined;
  /** The source has asked for the VM back; only the group of sites knows if it is too late. */
  readonly isRecalled?: true | undefined;
  /** Set while the VM is complete here but the group of sites has not yet assigned it here. */
  readonly arrival?: Arrival | undefined;
  /** For a VM from another site: the site epoch under which that site had it. */
  readonly siteEpoch?: number | undefined;
  /** Epoch of the last recorded start; an image starts only if its stamp equals it. */
  readonly lastStarted: number;
  /** The previous `lastStarted`, so that Declined can undo a start. */
  readonly startedBefore: number;
  readonly startedBy: Incarnation | null;
  /** Null for a VM that no host of this site has had. */
  readonly diskHolder: HostName | null;
  readonly quiesced: TransferRecord | null;
  readonly ready: TransferRecord | null;
  readonly postCopyAllowed: boolean;
  /** The target may propose Commit as soon as both records are in (given with Prepare). */
  readonly commitDelegated: boolean;
  /** Desired state. A stopped VM still has an owner. */
  readonly desired: 'running' | 'stopped';
  /** A command that waits for the owner, an edge host, to apply it. */
  readonly pending?: PendingCommand | undefined;
  readonly spec: VmSpec;
  /** Counts the versions of the spec; absent for the first. */
  readonly specVersion?: number | undefined;
  /** The latest edits, oldest first. */
  readonly specVersions?: readonly SpecVersion[] | undefined;
  /** Set while the owner replicates the VM to a repository. */
  readonly protection?: Protection | undefined;
  /** The policy that was ended last, so that a new one can continue its history. */
  readonly formerProtection?: Protection | undefined;
  /** Set if a recovery from the repository created this entry. */
  readonly recovery?: RecoveryRecord | undefined;
  /** Why the owner gave up this protected VM, such as "handed over". It only keeps the disks. */
  readonly ceded?: string | undefined;
  /** Never stored: the ledger adds it for the owner and target of a VM with shared volumes. */
  readonly volumePermit?: string | undefined;
  /** The event that last changed the entry, and its proposer. */
  readonly cause: string;
  /** Tells this VM from earlier ones of its name. Absent if a ledger before 0.3.0 created it. */
  readonly createdAtMs?: number | undefined;
  readonly changedAtMs: number;
}

/** The part of an entry that lists of the whole cluster need. */
export interface VmSummary extends Pick<VmEntry,
  'vm' | 'phase' | 'epoch' | 'owner' | 'previous' | 'target' | 'migration' | 'lastStarted'
  | 'desired' | 'pending' | 'ceded' | 'cloud' | 'cloudMove' | 'protection' | 'createdAtMs'
  | 'libvirt'> {
  readonly spec: Pick<VmSpec, 'project'>;
}

export interface VmForms {
  readonly whole: VmEntry;
  readonly summary: VmSummary;
}

export interface VmQuery<Form extends keyof VmForms> {
  /** Only the VMs with one of these keys (vm-index/query.ts). Default: all. */
  readonly keys?: readonly VmKey[];
  readonly form?: Form;
}

/** The target's evidence for a VM that has arrived from another site. */
export interface Arrival {
  /** The VMM that holds the VM. */
  readonly incarnation: Incarnation;
  /** The source site's signature that the VM is paused there, over the Ready record's digest. */
  readonly quiesced: string;
}

interface OfVm {
  readonly vm: VmName;
}
interface OfMigration extends OfVm {
  readonly migration: MigrationId;
  /** Epoch that the proposer believes in; a different one is refused. */
  readonly epoch: number;
}
interface OfEpoch extends OfVm {
  readonly epoch: number;
}

/** `gone`: an operator has said that the host is off for good. */
export type HostStanding = 'awaited' | 'heard' | 'gone';

/**
 * `confirmed`: the owner's word. `unconfirmed`: a host that may know higher epochs was not heard,
 * so the next start skips them. `fenced`: they are skipped now, and the VM is marked stopped.
 */
export type ReleaseKind = 'confirmed' | 'unconfirmed' | 'fenced';

/** Only a restored ledger itself proposes these. */
export type RestoreEvent =
  | { readonly kind: 'begin-restore'; readonly host: HostName; readonly lostTimeline: number }
  | {
      readonly kind: 'advance-restore'; readonly host: HostName;
      readonly standing: Exclude<HostStanding, 'awaited'>; readonly hold: readonly VmName[];
    }
  /** A null entry releases a name that no VM has. */
  | {
      readonly kind: 'reconcile'; readonly vm: VmName; readonly entry: VmEntry | null;
      readonly release: ReleaseKind;
    };

export type LedgerEvent =
  | ({
      readonly kind: 'create';
      readonly host: HostName;
      readonly spec: VmSpec;
      readonly site?: SiteTenure;
    } & OfVm)
  /** Registers a VM of another site that this site may take over, with its spec. */
  | ({ readonly kind: 'expect'; readonly of: SiteVm; readonly spec: VmSpec } & OfVm)
  /**
   * Another site has the VM, or this one has it under a new epoch: no host may keep running it.
   * With a `reason`, the owner gives up a protected VM.
   */
  | ({ readonly kind: 'cede'; readonly reason?: string } & OfEpoch)
  /** Continues a VM from a recovery point, under `epoch` or a higher one. */
  | ({
      readonly kind: 'recover'; readonly host: HostName; readonly spec: VmSpec;
      readonly protection: Protection;
      /** Gives it to that host's libvirt. */
      readonly libvirt?: LibvirtResidence;
    } & RecoveryRecord & OfVm)
  /**
   * Puts a VM under the group of sites, or takes it out again. From then on its host leases end
   * with the site's lease, and recovery sites may be changed up to that sequence number.
   */
  | ({
      readonly kind: 'share'; readonly site: SiteTenure | null; readonly naming: number;
    } & OfEpoch)
  /** The group of sites has assigned the VM to this site, after a migration or its rollback. */
  | ({ readonly kind: 'given'; readonly site: SiteTenure } & OfEpoch)
  | ({ readonly kind: 'protect'; readonly protection: Protection | null } & OfEpoch)
  /** Patches the labels of a VM's spec, and replaces its placement. */
  | ({
      readonly kind: 'label-vm'; readonly labels?: SettingsPatch; readonly placement?: VmPlacement;
    } & OfVm)
  /** Replaces the version `specVersion` of a VM's spec. Unless it is live, the VM is stopped. */
  | ({
      readonly kind: 'edit-spec'; readonly spec: VmSpec; readonly specVersion: number;
      readonly mode?: EditMode;
    } & OfEpoch)
  | ({ readonly kind: 'delete' } & OfEpoch)
  | ({ readonly kind: 'desire'; readonly desired: 'running' | 'stopped' } & OfEpoch)
  | ({
      readonly kind: 'prepare';
      readonly target: HostName;
      readonly postCopyAllowed: boolean;
      readonly commitDelegated: boolean;
      readonly far?: RemoteTarget;
      /** Migrates a stopped VM, which cannot be started until the migration ends. */
      readonly offline?: true;
      /** Of a VM that comes from another site: its epoch in the group of sites. */
      readonly siteEpoch?: number;
    } & OfMigration)
  | ({ readonly kind: 'quiesced'; readonly record: TransferRecord } & OfMigration)
  | ({
      readonly kind: 'ready'; readonly record: TransferRecord; readonly arrival?: Arrival;
    } & OfMigration)
  /** `offline` must match Prepare, so a ledger that does not know the field refuses the event. */
  | ({ readonly kind: 'commit'; readonly offline?: true } & OfMigration)
  | ({ readonly kind: 'abort'; readonly reason: string } & OfMigration)
  | ({
      readonly kind: 'started';
      readonly incarnation: Incarnation;
      /** Stamp of the image that will run; null for a cold start. */
      readonly imageStamp: number | null;
    } & OfEpoch)
  | ({ readonly kind: 'revert'; readonly reason: string } & OfMigration)
  | (OfMigration
    & { readonly kind: 'declined'; readonly incarnation: Incarnation; readonly signature: string })
  | ({
      readonly kind: 'settle';
      /** Pages the target still misses; has to be 0 when Quiesced listed any (post-copy). */
      readonly missingPageCount?: number;
    } & OfMigration)
  | ({
      readonly kind: 'restart';
      readonly incarnation: Incarnation;
      /** Description of how its VMM ended. */
      readonly reason?: string;
    } & OfEpoch)
  | (OfEpoch
    & { readonly kind: 'failover'; readonly to: HostName; readonly fenceProof: string | null })
  | ({
      readonly kind: 'renew';
      /** For the paused image that the commit of a migration has left on its source. */
      readonly frozen?: true | undefined;
    } & OfEpoch)
  | CloudEvent
  | LibvirtEvent
  | {
      readonly kind: 'add-repository'; readonly repository: RepositoryEntry;
      /** Without it, store settings that the entry lacks are kept: release 0.2.0 knows none. */
      readonly replacesSettings?: true;
    }
  | { readonly kind: 'remove-repository'; readonly name: string }
  | ProjectEvent
  | RecordEvent
  | EdgeEvent
  | RestoreEvent
  | { readonly kind: 'join-host'; readonly facts: HostFacts; readonly publicKeyPem: string }
  | { readonly kind: 'cordon-host'; readonly host: HostName; readonly cordoned: boolean }
  /** Changes a host's settings, provided that they include `expect`. */
  | {
      readonly kind: 'configure-host'; readonly host: HostName; readonly set: SettingsPatch;
      readonly expect?: SettingsPatch;
    }
  /** Retires a host that no VM needs. It cannot join again until it is readmitted. */
  | { readonly kind: 'remove-host'; readonly host: HostName }
  | { readonly kind: 'readmit-host'; readonly host: HostName };

export type LedgerEventKind = LedgerEvent['kind'];

/** The ledger's entry of one host. */
export interface HostEntry {
  readonly version: 1;
  readonly facts: HostFacts;
  /** Ed25519 public key (SPKI PEM) that checks this host's records. */
  readonly publicKeyPem: string;
  readonly cordoned: boolean;
  /** Absent when there are none. */
  readonly settings?: HostSettings | undefined;
  /** Reports of an edge host, which `listHosts` omits. */
  readonly journal?: HostJournal | undefined;
  /** Set on the tombstone of a removed host, which `listHosts` omits. */
  readonly removedAtMs?: number | undefined;
  readonly joinedAtMs: number;
  readonly changedAtMs: number;
}

/** A host's entry, with the time since its runner was last heard from. */
export interface HostView extends HostEntry {
  /**
   * Time since its runner's last proposal (one is due every timing.leaseRenewEveryMs), or since the
   * ledger process started if that is later. Measured by the ledger's monotonic clock.
   */
  readonly silentForMs: number;
  /** Its failing health checks. Absent if it has none, is silent, or is too old to tell. */
  readonly problems?: readonly HostProblem[];
  /** Only if it was asked for, and never from an older ledger. */
  readonly load?: HostLoad;
}

/** The part of a host's view that failure detection needs. */
export interface HostHeartbeat extends Pick<HostView, 'silentForMs'> {
  readonly facts: Pick<HostFacts, 'name'>;
}

/** The answer to an edge host's poll: all VMs that it owns. */
export interface HostPoll {
  /** Log position to give to the next poll. */
  readonly index: number;
  readonly entries: readonly VmEntry[];
}

/** A refusal by the ledger. `retry` means that a later state may accept the same event. */
export interface Refusal {
  readonly accepted: false;
  readonly code: 'ownership/refused' | 'ownership/role' | 'ownership/lease' | 'migration/open'
    | 'vm/unknown' | 'vm/exists' | 'host/unknown' | 'host/cordoned' | 'migration/same-host'
    | 'preflight/rule' | 'preflight/firewall' | 'ownership/restoring'
    | 'input/invalid' | 'host/in-use' | 'host/removed' | 'vm/in-cloud' | 'vm/on-libvirt'
    | 'project/unknown' | 'project/refused';
  readonly reason: string;
  readonly entry: VmEntry | null;
}
/**
 * `changed` is false for a repeat, which does nothing. `index` is the log position that decided.
 */
export interface Acceptance {
  readonly accepted: true;
  readonly changed: boolean;
  readonly index: number;
  readonly entry: VmEntry | null;
  /** For a renewal: the lease length, counted from when the host sent the request. */
  readonly leaseTtlMs?: number;
  /** For a cross-site Quiesced: this site's signature for the target site. */
  readonly evidence?: string;
  /** For a join, which is also the heartbeat: the host's settings, if it has any. */
  readonly settings?: HostSettings;
}
export type Verdict = Acceptance | Refusal;

/** The part of AbortSignal that contracts may name without the DOM library. */
export interface StopSignal {
  readonly aborted: boolean;
  addEventListener(type: 'abort', listener: () => void): void;
}

/** The ledger's interface, the same for a single durable log and for a replicated group. */
export interface Ledger {
  /**
   * Proposes events in order and resolves once they are durable; the first refusal stops the batch.
   * Throws `ownership/unreachable` without a reply, in which case the events may have been applied.
   */
  propose(events: readonly LedgerEvent[]): Promise<readonly Verdict[]>;
  /** Linearizable read; null for an unknown or deleted VM. */
  readVm(vm: VmName): Promise<VmEntry | null>;
  readonly listVms: <Form extends keyof VmForms = 'whole'>(
    query?: VmQuery<Form>,
  ) => Promise<readonly VmForms[Form][]>;
  listHosts(options?: { readonly withLoad?: boolean }): Promise<readonly HostView[]>;
  /** With `vm`, a host also gets that VM's shares of the keys, if it may have them. */
  listRepositories(vm?: string): Promise<readonly RepositoryEntry[]>;
  migrationEnd(migration: MigrationId): Promise<MigrationEnd | null>;
  /** The latest status reports; null from a ledger that is too old. Not for hosts. */
  readReports<Kind extends keyof Reports>(
    kind: Kind, vms?: readonly string[],
  ): Promise<readonly Reports[Kind][] | null>;
  /** Follows the entry of a VM until aborted. It may skip a change, but never the latest. */
  watchVm(vm: VmName, signal: StopSignal): AsyncIterable<VmEntry | null>;
  close(): Promise<void>;
}

/** A line of the ledger's audit log: an event and its proposer. */
export interface LedgerLogLine {
  readonly index: number;
  readonly atMs: number;
  readonly proposer: Identity;
  readonly event: LedgerEvent;
}
