/**
 * The ledger's state, and how a decided change is applied to it. This module decides only
 * retention: decide.ts has the rules, ../group/ledger-log the durability.
 */
import type { ProjectEntry } from '../../contracts/api/project.ts';
import type {
  HostName, Identity, Incarnation, MigrationId, VmName,
} from '../../contracts/identity.ts';
import type {
  HostEntry, LedgerEvent, MigrationEnd, VmEntry,
} from '../../contracts/ownership.ts';
import type { RepositoryEntry } from '../../contracts/recovery/repository.ts';
import {
  History, PendingHistory, type HistoryView, type RestoreChange, type StoredHistory,
} from './restore/history.ts';
import { PendingRecords, RecordTable, type RecordChange, type RecordView } from './record-table.ts';
import { Tombstones } from './tombstones.ts';
import { VmIndex, type VmLookup } from './vm-index.ts';

/** Bounds of the ledger's state, each with its reason. */
export const ledgerBounds = {
  /** VMs and the tombstones that are kept (tombstones.ts). At 3 KiB each 300 MB. */
  vmCountMax: 100_000,
  hostCountMax: 10_000,
  /** Ended migrations kept for readers (workflows that retry late); about 5 MB. */
  endedMoveCountMax: 20_000,
  /**
   * Aborted moves of one VM under one epoch. They can't be forgotten before the epoch grows, or a
   * late repeat of Prepare would open an ended id again; so their number is bounded instead.
   */
  abortsPerEpochMax: 10_000,
  /** Longest reason or fence proof that is kept. */
  reasonLengthMax: 1_024,
} as const;

/** More epochs than a VM can have used since any backup: one a second for eleven days. */
export const rolledBackEpochStep = 1_000_000;

/** A migration: open while `end` is null. `decision` and `end` are set once, for good (P5). */
export interface MigrationRecord {
  readonly migration: MigrationId;
  readonly vm: VmName;
  /** Epoch under which it was prepared; a commit makes it one higher. */
  readonly epoch: number;
  readonly source: HostName;
  readonly target: HostName;
  readonly decision: 'commit' | 'abort' | null;
  readonly end: MigrationEnd | null;
  readonly quiescedAtMs: number | null;
  readonly startedAtMs: number | null;
  /** VMM at the target, declared dead before its first instruction; it may not start again. */
  readonly declinedBy: Incarnation | null;
}

/** The event that made the current epoch, kept to recognize its repetition. */
export interface EpochOrigin {
  readonly kind: 'create' | 'commit' | 'revert' | 'failover' | 'restart';
  readonly fromEpoch: number;
  readonly incarnation: Incarnation | null;
}

/** A VM's record: its public entry, and the fields that only the rules need. */
export interface VmRecord {
  readonly version: 1;
  readonly entry: VmEntry;
  /** Open or last migration. */
  readonly move: MigrationRecord | null;
  readonly origin: EpochOrigin;
  readonly abortsAtEpoch: number;
  /** Set by a restore that could not ask every host: the next cold start skips forgotten epochs. */
  readonly isUnconfirmed?: true | undefined;
}

/** The read-only state that the rules use. */
export interface LedgerView {
  /** Log index of the last applied change. */
  readonly index: number;
  readonly vmCount: number;
  readonly hostCount: number;
  /** A restore may have forgotten host epochs below it, of any VM; 0 without one. */
  readonly epochFloor: number;
  /** The highest epoch of any forgotten tombstone; a name without a record may have had it. */
  readonly forgottenEpoch: number;
  /** Whether the next change of a VM makes room for a name. */
  hasExpiredTombstone(nowMs: number): boolean;
  vm(name: VmName): VmRecord | undefined;
  /** No rule reads all VMs: each decision delays the lease renewals behind it. */
  readonly lookup: VmLookup;
  /** Undefined for a removed host too. */
  host(name: HostName): HostEntry | undefined;
  removedHost(name: HostName): HostEntry | undefined;
  /** The hosts that have joined and were not removed. */
  activeHosts(): readonly HostEntry[];
  ended(migration: MigrationId): MigrationRecord | undefined;
  allRepositories(): readonly RepositoryEntry[];
  allProjects(): ReadonlyMap<string, ProjectEntry>;
  readonly records: RecordView;
  readonly history: HistoryView;
  /** Steady-clock time of the last renewal of the owner's lease. */
  leaseRenewedAtMs(vm: VmName): number;
}

/** A decided change. Everything but `lease` is durable before anyone sees it. */
export interface Change {
  readonly vm: VmRecord | null;
  readonly host: HostEntry | null;
  readonly ended: MigrationRecord | null;
  readonly repository?: RepositoryEntry;
  readonly removedRepository?: string;
  /** A null entry removes the project. */
  readonly project?: { readonly name: string; readonly entry: ProjectEntry | null };
  readonly record?: RecordChange;
  readonly restore?: RestoreChange;
  /** Begins a timeline with this line. */
  readonly timeline?: number;
  /** Leases live in memory: a ledger that restarts treats every lease as just renewed. */
  readonly lease: { readonly vm: VmName; readonly renewedAtMs: number } | null;
}

export const isDurable = (change: Omit<Change, 'lease'>): boolean =>
  change.vm !== null || change.host !== null || change.ended !== null
  || change.repository !== undefined || change.project !== undefined || change.record !== undefined
  || change.restore !== undefined || change.removedRepository !== undefined;

function applyRepository(all: Map<string, RepositoryEntry>, change: Partial<Change>): void {
  if (change.repository) all.set(change.repository.name, change.repository);
  if (change.removedRepository !== undefined) all.delete(change.removedRepository);
}

function applyProject(projects: Map<string, ProjectEntry>, { project }: Partial<Change>): void {
  if (project?.entry) projects.set(project.name, project.entry);
  else if (project) projects.delete(project.name);
}

/** Wall clock for display and switchover timeouts; monotonic clock for leases. */
export interface Moment {
  readonly wallMs: number;
  /** Never jumps. It stops while the machine is suspended, which only lengthens leases. */
  readonly steadyMs: number;
}

/** One line of the log: what was proposed, by whom, and what it changed. */
export interface LogLine {
  readonly version: 1;
  readonly index: number;
  readonly atMs: number;
  readonly proposer: Identity;
  readonly event: LedgerEvent;
  readonly change: Omit<Change, 'lease'>;
}

/** Which lines of the log made the entry of a VM what it is. */
export interface Provenance {
  /** The last one. */
  readonly line: number;
  /** The one that gave the VM to its owner, under its epoch; null when that is not known. */
  readonly tenure: { readonly line: number; readonly atMs: number } | null;
}

/** State as it is stored in a checkpoint. */
export interface StoredState extends StoredHistory {
  readonly version: 1;
  readonly index: number;
  readonly vms: readonly VmRecord[];
  readonly hosts: readonly HostEntry[];
  readonly ended: readonly MigrationRecord[];
  /** Absent where there are none. */
  readonly repositories?: readonly RepositoryEntry[];
  readonly projects?: readonly ProjectEntry[];
  readonly records?: readonly RecordChange[];
  /** Absent where it is 0. */
  readonly epochFloor?: number;
  readonly forgottenEpoch?: number;
  /** Absent in checkpoints of older ledgers, and where a restore has changed the entries. */
  readonly provenance?: readonly (readonly [VmName, Provenance])[];
}

const specOf = (record: VmRecord | undefined): VmEntry['spec'] | undefined =>
  (record?.entry.phase === 'absent' ? undefined : record?.entry.spec);

const unlessRemoved = (host: HostEntry | undefined): HostEntry | undefined =>
  (host?.removedAtMs === undefined ? host : undefined);
const ifRemoved = (host: HostEntry | undefined): HostEntry | undefined =>
  (host?.removedAtMs === undefined ? undefined : host);

/** The ledger's state in memory. `leaseFloorMs` is the process's start on the steady clock. */
export class LedgerState implements LedgerView {
  index = 0;
  epochFloor = 0;
  forgottenEpoch = 0;
  /** For caches: rises when a VM comes or goes, or may have another spec. It is not stored. */
  specRevision = 0;
  readonly vms = new Map<VmName, VmRecord>();
  readonly hosts = new Map<HostName, HostEntry>();
  readonly endedMoves = new Map<MigrationId, MigrationRecord>();
  readonly repositories = new Map<string, RepositoryEntry>();
  readonly projects = new Map<string, ProjectEntry>();
  readonly records = new RecordTable();
  readonly history = new History();
  readonly provenance = new Map<VmName, Provenance>();
  private readonly leases = new Map<VmName, number>();
  private readonly leaseFloorMs: number;
  private readonly tombstones = new Tombstones();
  /** Built on first use, which a follower never makes. */
  private vmIndex: VmIndex | undefined;

  constructor(leaseFloorMs: number) {
    this.leaseFloorMs = leaseFloorMs;
  }

  get vmCount(): number {
    return this.vms.size;
  }
  get hostCount(): number {
    return this.hosts.size;
  }
  vm(name: VmName): VmRecord | undefined {
    return this.vms.get(name);
  }
  hasExpiredTombstone(nowMs: number): boolean {
    return this.tombstones.expired(nowMs) !== undefined;
  }
  get lookup(): VmLookup {
    return this.vmIndex ??= new VmIndex(this.vms.values());
  }
  host(name: HostName): HostEntry | undefined {
    return unlessRemoved(this.hosts.get(name));
  }
  removedHost(name: HostName): HostEntry | undefined {
    return ifRemoved(this.hosts.get(name));
  }
  activeHosts(): readonly HostEntry[] {
    return [...this.hosts.values()].filter(unlessRemoved);
  }
  ended(migration: MigrationId): MigrationRecord | undefined {
    return this.endedMoves.get(migration);
  }
  allRepositories(): readonly RepositoryEntry[] {
    return [...this.repositories.values()];
  }
  allProjects(): ReadonlyMap<string, ProjectEntry> {
    return this.projects;
  }
  leaseRenewedAtMs(vm: VmName): number {
    return this.leases.get(vm) ?? this.leaseFloorMs;
  }

  /** Applies a change that was decided on exactly this state (and is durable, if it has to be). */
  apply(change: Omit<Change, 'lease'> & Partial<Pick<Change, 'lease'>>): void {
    if (change.vm !== null) {
      this.noteProvenance(change.vm.entry);
      if (specOf(change.vm) !== specOf(this.vms.get(change.vm.entry.vm))) this.specRevision += 1;
      this.vms.set(change.vm.entry.vm, change.vm);
      this.vmIndex?.put(change.vm.entry);
      this.tombstones.note(change.vm.entry);
      this.forgetOldNames(change.vm.entry.changedAtMs);
    }
    if (change.host !== null) this.hosts.set(change.host.facts.name as HostName, change.host);
    if (change.ended !== null) {
      this.endedMoves.set(change.ended.migration, change.ended);
      this.forgetOldMoves();
    }
    if (change.lease) this.leases.set(change.lease.vm, change.lease.renewedAtMs);
    applyRepository(this.repositories, change);
    applyProject(this.projects, change);
    if (change.record) this.records.apply(change.record);
    this.applyHistory(change);
    if (isDurable(change)) this.index += 1;
  }

  applyHistory(change: Pick<Change, 'timeline' | 'restore'>): void {
    this.history.apply(change, this);
    if (change.restore?.begin === undefined) return;
    // Hosts' gates still have the epochs of names that the restore has lost.
    this.epochFloor += rolledBackEpochStep;
    this.forgottenEpoch += rolledBackEpochStep;
  }

  /** An owner stays the same under one epoch. */
  private noteProvenance({ vm, epoch, changedAtMs }: VmEntry): void {
    const line = this.index + 1;
    const isSameTenure = this.vms.get(vm)?.entry.epoch === epoch;
    this.provenance.set(vm, { line, tenure: isSameTenure
      ? this.provenance.get(vm)?.tenure ?? null : { line, atMs: changedAtMs } });
  }

  /** A few at a time, so that no change takes long. */
  private forgetOldNames(nowMs: number): void {
    for (let count = 0; count < 100; count += 1) {
      const old = this.tombstones.expired(nowMs);
      if (old === undefined) return;
      this.forgottenEpoch = Math.max(this.forgottenEpoch, old.epoch);
      this.tombstones.remove(old.vm);
      for (const map of [this.vms, this.provenance, this.leases]) map.delete(old.vm);
    }
  }

  /** Drops the oldest ends whose epoch is past; those of a present epoch guard against repeats. */
  private forgetOldMoves(): void {
    if (this.endedMoves.size <= ledgerBounds.endedMoveCountMax) return;
    const keep = Math.floor(ledgerBounds.endedMoveCountMax * 0.9);
    for (const [migration, move] of this.endedMoves) {
      if (this.endedMoves.size <= keep) return;
      const record = this.vms.get(move.vm);
      if (record === undefined || record.entry.epoch > move.epoch) {
        this.endedMoves.delete(migration);
      }
    }
  }

  store(): StoredState {
    return {
      version: 1,
      index: this.index,
      vms: [...this.vms.values()],
      hosts: [...this.hosts.values()],
      ended: [...this.endedMoves.values()],
      provenance: [...this.provenance],
      ...(this.repositories.size === 0 ? {} : { repositories: this.allRepositories() }),
      ...(this.projects.size === 0 ? {} : { projects: [...this.projects.values()] }),
      ...this.records.store(),
      ...this.history.store(),
      ...(this.epochFloor === 0 ? {} : { epochFloor: this.epochFloor }),
      ...(this.forgottenEpoch === 0 ? {} : { forgottenEpoch: this.forgottenEpoch }),
    };
  }

  /** A state from its checkpoint; every lease counts as just renewed at `leaseFloorMs`. */
  static restore(stored: StoredState, leaseFloorMs: number): LedgerState {
    const state = new LedgerState(leaseFloorMs);
    state.index = stored.index;
    state.history.load(stored);
    state.epochFloor = stored.epochFloor ?? 0;
    state.forgottenEpoch = stored.forgottenEpoch ?? 0;
    for (const record of stored.vms) state.vms.set(record.entry.vm, record);
    for (const host of stored.hosts) state.hosts.set(host.facts.name as HostName, host);
    for (const entry of stored.repositories ?? []) state.repositories.set(entry.name, entry);
    for (const entry of stored.projects ?? []) state.projects.set(entry.name, entry);
    for (const change of stored.records ?? []) state.records.apply(change);
    for (const move of stored.ended) state.endedMoves.set(move.migration, move);
    for (const [vm, lines] of stored.provenance ?? []) state.provenance.set(vm, lines);
    const lineOf = ({ entry }: VmRecord): number => state.provenance.get(entry.vm)?.line ?? 0;
    const deleted = stored.vms.filter(({ entry }) => entry.phase === 'absent');
    for (const { entry } of deleted.sort((a, b) => lineOf(a) - lineOf(b))) {
      state.tombstones.note(entry);
    }
    return state;
  }
}

/** Changes decided on top of a state, not durable yet; dropped as a whole if the disk refuses. */
export class PendingState implements LedgerView {
  index: number;
  readonly records: PendingRecords;
  readonly history: PendingHistory;
  private readonly base: LedgerState;
  private readonly changes: Change[] = [];
  private readonly vms = new Map<VmName, VmRecord>();
  private readonly hosts = new Map<HostName, HostEntry>();
  private readonly moves = new Map<MigrationId, MigrationRecord>();
  private readonly leases = new Map<VmName, number>();
  private vmIndex: VmIndex | undefined;

  constructor(base: LedgerState) {
    this.base = base;
    this.records = new PendingRecords(base.records);
    this.history = new PendingHistory(base.history);
    this.index = base.index;
  }

  get vmCount(): number {
    return this.base.vmCount + this.vms.size;
  }
  get hostCount(): number {
    return this.base.hostCount + this.hosts.size;
  }
  get epochFloor(): number {
    return this.base.epochFloor;
  }
  get forgottenEpoch(): number {
    return this.base.forgottenEpoch;
  }
  hasExpiredTombstone(nowMs: number): boolean {
    return this.base.hasExpiredTombstone(nowMs);
  }
  vm(name: VmName): VmRecord | undefined {
    return this.vms.get(name) ?? this.base.vm(name);
  }
  get lookup(): VmLookup {
    return this.vmIndex ??= new VmIndex(this.vms.values(), this.base.lookup);
  }
  host(name: HostName): HostEntry | undefined {
    return unlessRemoved(this.hosts.get(name) ?? this.base.hosts.get(name));
  }
  removedHost(name: HostName): HostEntry | undefined {
    return ifRemoved(this.hosts.get(name) ?? this.base.hosts.get(name));
  }
  activeHosts(): readonly HostEntry[] {
    return [...new Map([...this.base.hosts, ...this.hosts]).values()].filter(unlessRemoved);
  }
  ended(migration: MigrationId): MigrationRecord | undefined {
    return this.moves.get(migration) ?? this.base.ended(migration);
  }
  allRepositories(): readonly RepositoryEntry[] {
    const all = new Map(this.base.repositories);
    for (const change of this.changes) applyRepository(all, change);
    return [...all.values()];
  }
  allProjects(): ReadonlyMap<string, ProjectEntry> {
    const projects = new Map(this.base.projects);
    for (const change of this.changes) applyProject(projects, change);
    return projects;
  }
  leaseRenewedAtMs(vm: VmName): number {
    return this.leases.get(vm) ?? this.base.leaseRenewedAtMs(vm);
  }

  add(change: Change): void {
    this.changes.push(change);
    this.history.add(change);
    if (change.record) this.records.add(change.record);
    if (change.vm !== null) this.vms.set(change.vm.entry.vm, change.vm);
    if (change.vm !== null) this.vmIndex?.put(change.vm.entry);
    if (change.host !== null) this.hosts.set(change.host.facts.name as HostName, change.host);
    if (change.ended !== null) this.moves.set(change.ended.migration, change.ended);
    if (change.lease !== null) this.leases.set(change.lease.vm, change.lease.renewedAtMs);
    if (isDurable(change)) this.index += 1;
  }

  /** Makes the changes part of the base; only after they are durable. */
  settleIntoBase(): void {
    for (const change of this.changes) this.base.apply(change);
  }
}
