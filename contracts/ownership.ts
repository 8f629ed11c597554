/**
 * Ownership of VMs: the ledger's entry, the events that change it, and the records that hosts sign.
 * The rules are those of docs/design/ownership.md (model-checked); this file only gives them names.
 */
import type { RemoteTarget } from './migration/remote-target.ts';
import type {
  HostName, Identity, Incarnation, MigrationId, SiteVm, VmName,
} from './identity.ts';
import type { HostFacts, VmSpec } from './runner.ts';

/** What source (Quiesced) and target (Ready) attest; both must be equal for a Commit. */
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

/** What the group of sites calls a VM, and the epoch under which it gave it to this site, or 0. */
export interface SiteTenure {
  readonly vm: SiteVm;
  readonly epoch: number;
}

/** The ledger's entry of one VM. `epoch` is the fencing token (epoch.ts). */
export interface VmEntry {
  readonly version: 1;
  readonly vm: VmName;
  readonly phase: VmPhase;
  readonly epoch: number;
  /** Null when the VM is deleted, and when another site has it. */
  readonly owner: HostName | null;
  /** Of a VM that other sites may take over: its hosts' leases end with the site's. */
  readonly site?: SiteTenure | undefined;
  /** What they call a VM that was taken out of their group: it comes back under no other name. */
  readonly knownAs?: SiteVm | undefined;
  /** Number of the last naming of recovery sites that the group may be asked for; absent: none. */
  readonly naming?: number | undefined;
  /** Owner before the last Commit, Revert or Failover. */
  readonly previous: HostName | null;
  /** Open migration (preparing, unsettled), else the last one. */
  readonly migration: MigrationId | null;
  readonly target: HostName | null;
  /** Where that is, if it is a host of another site. */
  readonly far?: RemoteTarget | undefined;
  /** Its host has asked for it back; only the group of sites can say whether it is too late. */
  readonly isRecalled?: true | undefined;
  /** Of a VM that is complete here and that the group of sites has not given to this one yet. */
  readonly arrival?: Arrival | undefined;
  /** Of one that comes, or came, from another site: under which epoch that site had it. */
  readonly siteEpoch?: number | undefined;
  /** Epoch of the last recorded start; an image starts only if its stamp equals it. */
  readonly lastStarted: number;
  /** The one before, so that Declined can take a start back. */
  readonly startedBefore: number;
  readonly startedBy: Incarnation | null;
  /** Null for a VM that no host of this site has had. */
  readonly diskHolder: HostName | null;
  readonly quiesced: TransferRecord | null;
  readonly ready: TransferRecord | null;
  readonly postCopyAllowed: boolean;
  /** The target may propose Commit as soon as both records are in (given with Prepare). */
  readonly commitDelegated: boolean;
  /** Desired state: a stopped VM is owned, but nobody runs it. */
  readonly desired: 'running' | 'stopped';
  readonly spec: VmSpec;
  /** Why the entry is as it is: the event that made it, and by whom. */
  readonly cause: string;
  readonly changedAtMs: number;
}

/** What the target's host shows of a VM that has come from another site. */
export interface Arrival {
  /** The VMM that has it. */
  readonly incarnation: Incarnation;
  /** That site's signature: it stands there, with the digest of the Ready record. */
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

export type LedgerEvent =
  | ({
      readonly kind: 'create';
      readonly host: HostName;
      readonly spec: VmSpec;
      readonly site?: SiteTenure;
    } & OfVm)
  /** Another site has the VM, and this one may take it over: with this spec. */
  | ({ readonly kind: 'expect'; readonly of: SiteVm; readonly spec: VmSpec } & OfVm)
  /** Another site has the VM, or this one has it anew: no host may go on with this entry. */
  | ({ readonly kind: 'cede' } & OfEpoch)
  /**
   * A VM that this site has comes under the group of sites (its hosts' leases end with the site's
   * from now on, and recovery sites may be named up to that number), or is taken out again.
   */
  | ({
      readonly kind: 'share'; readonly site: SiteTenure | null; readonly naming: number;
    } & OfEpoch)
  /** The group of sites has given it to this one, by a live move or as that came to nothing. */
  | ({ readonly kind: 'given'; readonly site: SiteTenure } & OfEpoch)
  | ({ readonly kind: 'delete' } & OfEpoch)
  | ({ readonly kind: 'desire'; readonly desired: 'running' | 'stopped' } & OfEpoch)
  | ({
      readonly kind: 'prepare';
      readonly target: HostName;
      readonly postCopyAllowed: boolean;
      readonly commitDelegated: boolean;
      readonly far?: RemoteTarget;
      /** Of a VM that comes from another site: its epoch in the group of sites. */
      readonly siteEpoch?: number;
    } & OfMigration)
  | ({ readonly kind: 'quiesced'; readonly record: TransferRecord } & OfMigration)
  | ({
      readonly kind: 'ready'; readonly record: TransferRecord; readonly arrival?: Arrival;
    } & OfMigration)
  | ({ readonly kind: 'commit' } & OfMigration)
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
      /** How its VMM ended, for people. */
      readonly reason?: string;
    } & OfEpoch)
  | (OfEpoch
    & { readonly kind: 'failover'; readonly to: HostName; readonly fenceProof: string | null })
  | ({ readonly kind: 'renew' } & OfEpoch)
  | { readonly kind: 'join-host'; readonly facts: HostFacts; readonly publicKeyPem: string }
  | { readonly kind: 'cordon-host'; readonly host: HostName; readonly cordoned: boolean };

export type LedgerEventKind = LedgerEvent['kind'];

/** The ledger's entry of one host. */
export interface HostEntry {
  readonly version: 1;
  readonly facts: HostFacts;
  /** Ed25519 public key (SPKI PEM) that checks this host's records. */
  readonly publicKeyPem: string;
  readonly cordoned: boolean;
  readonly joinedAtMs: number;
  readonly changedAtMs: number;
}

/** A host as the ledger answers it: its entry, and whether its runner is heard from. */
export interface HostView extends HostEntry {
  /**
   * Since its runner last proposed anything, which it does every timing.leaseRenewEveryMs, or since
   * the ledger's process started, if that is later; by the ledger's steady clock, ms.
   */
  readonly silentForMs: number;
}

/** Why the ledger refused; `retry` means that a later state may accept the same event. */
export interface Refusal {
  readonly accepted: false;
  readonly code: 'ownership/refused' | 'ownership/role' | 'ownership/lease' | 'migration/open'
    | 'vm/unknown' | 'vm/exists' | 'host/unknown' | 'host/cordoned' | 'migration/same-host'
    | 'input/invalid';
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
  /** Of a renewal: how long the lease is, from the moment at which the host asked for it. */
  readonly leaseTtlMs?: number;
  /** Of a Quiesced for another site: this site's signature for that one. */
  readonly evidence?: string;
}
export type Verdict = Acceptance | Refusal;

/** The part of AbortSignal that contracts may name without the DOM library. */
export interface StopSignal {
  readonly aborted: boolean;
  addEventListener(type: 'abort', listener: () => void): void;
}

/** What processes use; one durable log is behind it, or a group of members. */
export interface Ledger {
  /**
   * Proposes events in order and answers once they are durable; the first refusal stops the batch.
   * Throws CodedError `ownership/unreachable` when no answer came: the events may have happened.
   */
  propose(events: readonly LedgerEvent[]): Promise<readonly Verdict[]>;
  /** Linearizable read; null for a VM that never was or is deleted. */
  readVm(vm: VmName): Promise<VmEntry | null>;
  listVms(): Promise<readonly VmEntry[]>;
  listHosts(): Promise<readonly HostView[]>;
  migrationEnd(migration: MigrationId): Promise<MigrationEnd | null>;
  /** Follows the entry of a VM: first the present one, then each change, until aborted. */
  watchVm(vm: VmName, signal: StopSignal): AsyncIterable<VmEntry | null>;
  close(): Promise<void>;
}

/** Kept by the ledger about who proposed what. */
export interface LedgerLogLine {
  readonly index: number;
  readonly atMs: number;
  readonly proposer: Identity;
  readonly event: LedgerEvent;
}
