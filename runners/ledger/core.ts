/**
 * The ledger's core: orders proposals, decides each on top of the previous ones, makes a batch
 * durable with one sync, and only then publishes it and replies. The rules are in ../ownership, the
 * storage in ../group/ledger-log.
 */
import { setImmediate as nextRound } from 'node:timers/promises';
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import type { HostProblem } from '../../contracts/host-health.ts';
import type { Identity, MigrationId, VmName } from '../../contracts/identity.ts';
import type { OwnerProof } from '../../contracts/ledger-group.ts';
import { isSilent } from '../../contracts/limits.ts';
import type {
  HostPoll, HostView, LedgerEvent, MigrationEnd, SiteTenure, Verdict, VmEntry,
} from '../../contracts/ownership.ts';
import type { RepositoryEntry } from '../../contracts/recovery/repository.ts';
import { DurableLog } from '../group/ledger-log/durable-log.ts';
import type { LogStorage } from '../group/ledger-log/log-storage.ts';
import { decide } from '../ownership/decide.ts';
import { visibleEntry } from '../ownership/decision.ts';
import { timelineAfter } from '../ownership/restore/history.ts';
import { ed25519Checks } from '../ownership/signing.ts';
import type { LedgerState, LogLine, Moment } from '../ownership/state.ts';
import { PendingState, isDurable } from '../ownership/state.ts';
import type { DecisionLog, LogKeepers } from './decision-log.ts';
import { HostPolls } from './host-polls.ts';
import { ownerProof } from './owner-proof.ts';
import { StatusBoard } from './status-board.ts';

/** Proposals that share one sync; more than any real burst, and a bound on one record. */
const batchProposalsMax = 256;
/** Proposals that wait; beyond it the ledger says that it is too busy instead of growing. */
const waitingProposalsMax = 10_000;

export interface DeciderOptions {
  readonly logger: Logger;
  readonly now?: () => Moment;
  /** Length of leases; default timing.leaseTtlMs. */
  readonly leaseTtlMs?: number;
  /** See Circumstances of the rules: absent where no other site takes over VMs. */
  readonly siteLeaseMs?: (tenure: SiteTenure) => number;
  /** Called with each entry that has changed, once that is durable. */
  readonly onEntry?: (entry: VmEntry) => void;
  /** False while a member of release 0.2.0, which would forget timelines, keeps the log too. */
  readonly knowsTimelines?: () => boolean;
  /** Why the log cannot take these events yet, or null. */
  readonly refusal?: (events: readonly LedgerEvent[]) => CodedError | null;
  /** Called once when the log failed in a way that leaves unknown what is final. */
  readonly onBroken?: (error: Error) => void;
}

export interface CoreOptions extends DeciderOptions {
  readonly storage: LogStorage;
  readonly segmentBytesMax?: number;
}

interface Waiting {
  readonly events: readonly LedgerEvent[];
  readonly proposer: Identity;
  readonly resolve: (verdicts: readonly Verdict[]) => void;
  readonly reject: (error: Error) => void;
}
export type VmListener = (entry: VmEntry | null) => void;

/** Counters for `/metrics`. */
export interface CoreStats {
  proposals: number;
  refusals: number;
  syncs: number;
  diskFull: number;
  decideMs: number;
  syncMs: number;
}

export const systemMoment = (): Moment => ({ wallMs: Date.now(), steadyMs: performance.now() });

export class LedgerCore {
  readonly figures: CoreStats = {
    proposals: 0, refusals: 0, syncs: 0, diskFull: 0, decideMs: 0, syncMs: 0,
  };
  readonly reports: StatusBoard;
  private readonly log: DecisionLog;
  private readonly options: DeciderOptions;
  private readonly now: () => Moment;
  private readonly waiting: Waiting[] = [];
  private readonly listeners = new Map<VmName, Set<VmListener>>();
  /** When each host last proposed anything, on the steady clock. */
  private readonly heardAtMs = new Map<string, number>();
  /** The failing checks that each host last reported. They decide nothing, so no log has them. */
  private readonly problems = new Map<string, readonly HostProblem[]>();
  private readonly openedAtMs: number;
  /** Begins with the first line that this core writes. */
  private readonly timeline: number;
  private readonly polls: HostPolls;
  private turning: Promise<void> | null = null;
  private closed = false;

  /** Decides on top of a log; the caller has made every lease count as just renewed. */
  constructor(log: DecisionLog, options: DeciderOptions) {
    this.log = log;
    this.options = options;
    this.now = options.now ?? systemMoment;
    const { steadyMs, wallMs } = this.now();
    this.openedAtMs = steadyMs;
    this.timeline = timelineAfter(log.state.history.timeline, wallMs);
    this.polls = new HostPolls(log.state);
    this.reports = new StatusBoard(this, this.now);
  }

  /** Loads the log; every lease counts as renewed now. Throws `internal` on a damaged log. */
  static async open(options: CoreOptions): Promise<LedgerCore> {
    const { steadyMs } = (options.now ?? systemMoment)();
    const log = await DurableLog.open({
      storage: options.storage, logger: options.logger, leaseFloorMs: steadyMs,
      ...(options.segmentBytesMax === undefined
        ? {} : { segmentBytesMax: options.segmentBytesMax }),
    });
    return new LedgerCore(log, options);
  }

  /** The durable state, which readers may see. */
  get state(): LedgerState {
    return this.log.state;
  }

  /** See contracts' `Ledger.propose`; the proposer is the connection's authenticated identity. */
  propose(events: readonly LedgerEvent[], proposer: Identity): Promise<readonly Verdict[]> {
    if (this.closed) return Promise.reject(new CodedError('ownership/unreachable', 'closing'));
    if (this.waiting.length >= waitingProposalsMax) {
      return Promise.reject(new CodedError('ownership/unreachable', 'too many proposals wait'));
    }
    const refusal = this.options.refusal?.(events);
    if (refusal) return Promise.reject(refusal);
    if (proposer.role === 'host') this.heardAtMs.set(proposer.name, this.now().steadyMs);
    const { promise, resolve, reject } = Promise.withResolvers<readonly Verdict[]>();
    this.waiting.push({ events, proposer, resolve, reject });
    this.turning ??= this.turn();
    return promise;
  }

  private async turn(): Promise<void> {
    // Whatever has arrived by now, on all connections, shares the first sync.
    await nextRound();
    while (this.waiting.length > 0) {
      await this.decideBatch(this.waiting.splice(0, batchProposalsMax));
      if (this.log.wantsCheckpoint && this.log.failure === null) await this.log.checkpoint();
    }
    this.turning = null;
  }

  private async decideBatch(batch: readonly Waiting[]): Promise<void> {
    const pending = new PendingState(this.state);
    const lines: LogLine[] = [];
    /** Proposals that need the disk. */
    const writing = new Set<Waiting>();
    const startedMs = performance.now();
    const answers: (readonly Verdict[] | CodedError)[] = batch.map((one) => {
      const lineCount = lines.length;
      try {
        return this.decideOne(one, pending, lines);
      } catch (error) {
        return new CodedError('internal', 'the ledger failed to decide', error);
      } finally {
        if (lines.length > lineCount) writing.add(one);
      }
    });
    const decidedMs = performance.now();
    this.figures.decideMs += decidedMs - startedMs;
    try {
      if (lines.length > 0) {
        await this.log.append(lines, () => pending.settleIntoBase());
        this.figures.syncs += 1;
        this.figures.syncMs += performance.now() - decidedMs;
      } else {
        await this.log.confirm();
        pending.settleIntoBase();
      }
    } catch (error) {
      this.refuseBatch(batch, writing, error as Error);
      return;
    }
    for (const line of lines) this.polls.note(line);
    for (const { change } of lines) {
      const released = change.restore?.release;
      if (change.vm === null && released !== undefined) this.tell(released, null);
      if (change.vm === null) continue;
      this.reports.note(change.vm.entry);
      this.tell(change.vm.entry.vm, visibleEntry(change.vm));
      this.options.onEntry?.(change.vm.entry);
    }
    for (const [position, { resolve, reject }] of batch.entries()) {
      const answer = answers[position] as readonly Verdict[] | CodedError;
      if (answer instanceof CodedError) reject(answer);
      else resolve(answer);
    }
  }

  private decideOne(
    { events, proposer }: Waiting, pending: PendingState, lines: LogLine[],
  ): readonly Verdict[] {
    const verdicts: Verdict[] = [];
    const { leaseTtlMs, siteLeaseMs } = this.options;
    for (const event of events) {
      const now = this.now();
      const { verdict, change: decided } = decide(pending, event, {
        proposer, now, checks: ed25519Checks,
        ...(leaseTtlMs === undefined ? {} : { leaseTtlMs }),
        ...(siteLeaseMs === undefined ? {} : { siteLeaseMs }),
      });
      this.figures.proposals += 1;
      verdicts.push(verdict);
      if (!verdict.accepted) {
        this.figures.refusals += 1;
        break;
      }
      if (decided === null) continue;
      const isFirst = isDurable(decided) && pending.history.timeline < this.timeline
        && (pending.history.timeline > 0 || (this.options.knowsTimelines?.() ?? true));
      const change = isFirst ? { timeline: this.timeline, ...decided } : decided;
      pending.add(change);
      if (!isDurable(change)) continue;
      const { lease: _, ...durable } = change;
      lines.push({
        version: 1, index: pending.index, atMs: now.wallMs,
        proposer: { role: proposer.role, name: proposer.name }, event, change: durable,
      });
    }
    return verdicts;
  }

  /**
   * Nothing of the batch has happened. Without room only those that need it are refused; the others
   * (renewals, repeats, refusals) are decided again without them.
   */
  private refuseBatch(
    batch: readonly Waiting[], writing: ReadonlySet<Waiting>, error: Error,
  ): void {
    if (error instanceof CodedError && error.code === 'disk/full') {
      this.figures.diskFull += 1;
      this.options.logger.error({ err: error }, 'the ledger refuses proposals: its disk is full');
      this.waiting.unshift(...batch.filter((one) => !writing.has(one)));
      for (const { reject } of writing) reject(error);
      return;
    }
    this.closed = true;
    this.options.onBroken?.(error);
    for (const { reject } of [...batch, ...this.waiting.splice(0)]) reject(error);
  }

  get keepers(): LogKeepers | undefined {
    return this.log.keepers;
  }

  /** To be awaited before reading, where another process may have become the one that decides. */
  async confirm(): Promise<void> {
    this.assertReadable();
    await this.log.confirm();
  }

  readVm(vm: VmName): VmEntry | null {
    this.assertReadable();
    return visibleEntry(this.state.vm(vm));
  }
  proveOwner(vm: VmName): OwnerProof | null {
    this.assertReadable();
    const { state, keepers, options: { leaseTtlMs } } = this;
    return ownerProof({ state, keepers, vm, nowMs: this.now().steadyMs, leaseTtlMs });
  }
  listVms(): readonly VmEntry[] {
    this.assertReadable();
    return [...this.state.vms.values()].map(visibleEntry).filter((entry) => entry !== null);
  }
  listRepositories(): readonly RepositoryEntry[] {
    this.assertReadable();
    return this.state.allRepositories();
  }
  listHosts(): readonly HostView[] {
    this.assertReadable();
    const { steadyMs } = this.now();
    return this.state.activeHosts().map(({ journal: _journal, ...entry }) => {
      const heardAtMs = this.heardAtMs.get(entry.facts.name) ?? this.openedAtMs;
      const view = { ...entry, silentForMs: Math.max(0, Math.round(steadyMs - heardAtMs)) };
      const problems = this.problems.get(entry.facts.name) ?? [];
      return problems.length === 0 || isSilent(view) ? view : { ...view, problems };
    });
  }
  /** See contracts' `LedgerKeeping.reportHealth`. */
  reportHealth(host: string, problems: readonly HostProblem[]): number {
    this.problems.set(host, problems);
    return this.now().wallMs;
  }
  /** See contracts' `LedgerKeeping.pollHost`. */
  pollHost(host: string, after: number | null): Promise<HostPoll | null> {
    this.heardAtMs.set(host, this.now().steadyMs);
    return this.polls.poll(host, after);
  }
  /** Null while it is open (also between commit and settle) or was never heard of. */
  migrationEnd(migration: MigrationId): MigrationEnd | null {
    this.assertReadable();
    return this.state.ended(migration)?.end ?? null;
  }

  private assertReadable(): void {
    if (this.log.failure !== null) throw this.log.failure;
  }

  /** Calls back after each durable change of the VM, until stopped; `readVm` is the present. */
  onVmChange(vm: VmName, listener: VmListener): () => void {
    const set = this.listeners.get(vm) ?? new Set();
    this.listeners.set(vm, set);
    set.add(listener);
    return () => {
      set.delete(listener);
      if (set.size === 0 && this.listeners.get(vm) === set) this.listeners.delete(vm);
    };
  }

  private tell(vm: VmName, entry: VmEntry | null): void {
    for (const listener of this.listeners.get(vm) ?? []) listener(entry);
  }

  /** Lets what waits finish, then closes the log. */
  async close(): Promise<void> {
    if (this.closed && this.turning === null) return this.log.close();
    this.closed = true;
    await this.turning;
    await this.log.close();
  }
}
