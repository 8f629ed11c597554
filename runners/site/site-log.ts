/**
 * Replicates the site's PBFT state in the Raft log of its own machines. A vote is committed there
 * before it is sent, so a new leader honours its predecessor's votes and a leader change never
 * looks like equivocation.
 */
import type { DurableEntry } from '../group/pbft/state.ts';
import type { MemberPlace, RaftLoop, RunningMember } from '../group/raft/loop.ts';
import type { RaftReport } from '../group/raft/member.ts';
import { TermAppends } from '../group/raft/term-appends.ts';
import type { Shell } from '../group/engine-driver.ts';

/** Bytes of changes after which the log is compacted, as the ledger's. */
const compactEveryBytes = 16 * 1024 * 1024;

type Write = Shell<never, DurableEntry, never>['write'];
type Changes = Parameters<Write>[0];

/** One entry of the log, JSON. */
interface SiteRecord {
  /**
   * The writer's term. A machine that is re-elected before it learns of an intervening leader may
   * write one stale record; every machine ignores it.
   */
  readonly term: number;
  readonly changes: Changes;
}

/** The leader's access to the log, valid for its term. */
export interface SitePromises {
  readonly entries: readonly DurableEntry[];
  readonly write: Write;
}

export interface SiteLogOptions {
  readonly loop: Pick<RaftLoop, 'join'>;
  readonly place: MemberPlace;
  /** This machine represents the site from now until `onFollow`. */
  readonly onLead: (promises: SitePromises) => void;
  readonly onFollow: () => void;
}

export class SiteLog {
  private readonly options: SiteLogOptions;
  private readonly member: RunningMember;
  private entries: DurableEntry[];
  private applied: number;
  private bytesSinceState = 0;
  private leading: TermWrites | null = null;
  private number = 0;

  constructor(options: SiteLogOptions) {
    this.options = options;
    this.member = options.loop.join({
      ...options.place,
      onReport: (report) => this.note(report), onTick: () => this.tick(),
    });
    this.applied = this.member.base.index;
    this.entries = entriesOf(this.member.base.state);
  }

  private note(report: RaftReport): void {
    switch (report.kind) {
      case 'applied':
        this.applied = report.index;
        this.bytesSinceState += report.data.length;
        if (report.data.length > 0) this.take(report);
        return;
      case 'restored':
        this.applied = report.index;
        this.bytesSinceState = 0;
        this.entries = entriesOf(report.state);
        return;
      case 'state-wanted':
        this.bytesSinceState = Infinity;
        return;
      case 'role': return this.takeRole(report);
      default: this.leading?.appends.note(report);
    }
  }

  private take(applied: Extract<RaftReport, { readonly kind: 'applied' }>): void {
    const { term, changes } = JSON.parse(applied.data.toString()) as SiteRecord;
    if (term !== applied.term) return;
    for (const change of changes) {
      if (change.kind === 'compact') this.entries = [...change.entries];
      else this.entries.push(change.entry);
    }
    if (this.leading?.term === term) this.leading.appends.takesApplied(applied);
  }

  private takeRole({ term, isSettled }: Extract<RaftReport, { readonly kind: 'role' }>): void {
    if (this.leading !== null && (!isSettled || this.leading.term !== term)) {
      this.leading.isOver = true;
      this.leading = null;
      this.options.onFollow();
    }
    if (!isSettled || this.leading !== null) return;
    const appends = new TermAppends({
      give: this.member.give,
      nextNumber: () => {
        this.number += 1;
        return this.number;
      },
    });
    const writes = new TermWrites(term, appends);
    this.leading = writes;
    this.options.onLead({
      entries: this.entries,
      write: (changes, whenDurable) => writes.write(changes, whenDurable),
    });
  }

  private tick(): void {
    this.leading?.appends.proposeAgain();
    if (this.bytesSinceState < compactEveryBytes) return;
    this.bytesSinceState = 0;
    const state = Buffer.from(JSON.stringify(this.entries));
    this.member.give((member) => member.compact(this.applied, state));
  }
}

const entriesOf = (state: Buffer): DurableEntry[] =>
  (state.length === 0 ? [] : JSON.parse(state.toString()) as DurableEntry[]);

/** Writes of one term: what comes while a record is on its way goes with the next one. */
class TermWrites {
  isOver = false;
  readonly term: number;
  readonly appends: TermAppends;
  private waiting: { readonly changes: Changes; readonly whenDurable: () => void }[] = [];
  private isWriting = false;

  constructor(term: number, appends: TermAppends) {
    this.term = term;
    this.appends = appends;
  }

  write(changes: Changes, whenDurable: () => void): void {
    this.waiting.push({ changes, whenDurable });
    if (this.isWriting) return;
    this.isWriting = true;
    queueMicrotask(() => this.next());
  }

  private next(): void {
    const batch = this.waiting;
    this.waiting = [];
    this.isWriting = batch.length > 0 && !this.isOver;
    if (!this.isWriting) return;
    const all = batch.flatMap((one) => one.changes);
    // What is compacted in the same record needs not be in it.
    const first = Math.max(0, all.findLastIndex(({ kind }) => kind === 'compact'));
    const record: SiteRecord = { term: this.term, changes: all.slice(first) };
    this.appends.append(Buffer.from(JSON.stringify(record)), () => {
      // Not in the middle of what the log tells: the next record is a proposal to it.
      queueMicrotask(() => {
        if (this.isOver) return;
        for (const { whenDurable } of batch) whenDurable();
        this.next();
      });
    });
  }
}
