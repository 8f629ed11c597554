/**
 * A member of a replicated ledger. Every member applies the same log lines. Once the leader has
 * applied all earlier decisions, it decides through a `DecisionLog` that lasts for its term.
 * core.ts decides proposals; ../group/raft makes lines final.
 */
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerGroupView } from '../../contracts/ledger-group.ts';
import { checkpointSlices } from '../group/ledger-log/checkpoint-slices.ts';
import { decodeCheckpoint, decodeLines, encodeLines } from '../group/ledger-log/log-format.ts';
import type { LogLine, Moment } from '../ownership/state.ts';
import { LedgerState } from '../ownership/state.ts';
import type { RaftLoop, RunningMember } from '../group/raft/loop.ts';
import { TermAppends } from '../group/raft/term-appends.ts';
import type { LogPlace } from '../group/raft/term-appends.ts';
import type { RaftReport } from '../group/raft/member.ts';
import { tickEveryMs } from '../group/raft/member.ts';
import { nextStep } from '../group/raft/membership.ts';
import type { MembersNow } from '../group/raft/membership.ts';
import type { DecisionLog, LogKeepers } from './decision-log.ts';

/** Bytes of lines after which the log is compacted: a start applies them again in about 0.2 s. */
const compactEveryBytes = 16 * 1024 * 1024;

/** Slices of a snapshot that are encoded in one tick: about 10 ms of work. */
const slicesPerTick = 10;

/** A leader with a full disk tries another successor after this many ticks; a transfer takes 10. */
const transferTicks = 20;
/** So often the next step to the wanted members is taken. */
const changeTicks = 5;

/** A member as it is configured. */
export interface KnownMember {
  readonly id: number;
  readonly name: string;
  readonly address: string;
}

export interface LedgerGroupOptions {
  readonly loop: Pick<RaftLoop, 'join'>;
  readonly id: number;
  readonly group: number;
  /** All configured members; the group's log records the actual ones. */
  readonly known: readonly KnownMember[];
  /** The founding members; empty for a member that is added later. */
  readonly founders: readonly number[];
  readonly now: () => Moment;
  readonly logger: Logger;
  /** True when this member's disk is full; it then gives up leadership. */
  readonly isDiskFull: () => boolean;
  /** Default 16 MiB. */
  readonly compactEveryBytes?: number;
  /** This member decides from now on, until `onFollow`. */
  readonly onLead: (log: DecisionLog) => void;
  readonly onFollow: () => void;
}

interface Question {
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

/** The state in a log snapshot; an empty one where there is none yet. */
export function stateOf(bytes: Buffer): LedgerState {
  if (bytes.length === 0) return new LedgerState(0);
  const stored = decodeCheckpoint(bytes);
  if ('problem' in stored) throw new CodedError('internal', `a log snapshot: ${stored.problem}`);
  return LedgerState.restore(stored, 0);
}

/** Applies the lines of an entry of the group's log. */
export function applyEntry(
  state: LedgerState, { index, data }: { readonly index: number; readonly data: Buffer },
): void {
  const lines = decodeLines(data);
  if (lines === null) throw new CodedError('internal', `entry ${index} holds no lines`);
  for (const line of lines) {
    if (line.index !== state.index + 1) {
      throw new CodedError('internal', `line ${line.index} follows line ${state.index}`);
    }
    state.apply(line.change);
  }
}

const replaced = (): CodedError => new CodedError('ownership/unreachable',
  'another member of the ledger decides by now; the events may have happened');

export class LedgerGroup {
  term = 0;
  /** Number of the leader that this member knows of; 0 for none. */
  leader = 0;
  private readonly options: LedgerGroupOptions;
  private readonly member: RunningMember;
  private state: LedgerState;
  private applied: number;
  private bytesSinceState = 0;
  /** The state up to a log index, while it is being encoded. */
  private snapshot: { readonly index: number; readonly slices: Iterator<void, Buffer> } | null =
    null;
  private leading: LeaderLog | null = null;
  private number = 0;
  private ticks = 0;
  private members: MembersNow = { voters: [], learners: [], leaving: [] };
  /** Voters that an operator has asked for, until they are. */
  private wanted: readonly number[] | null = null;
  /** In which tick each member was last heard of, while this one leads. */
  private readonly heardAt = new Map<number, number>();

  constructor(options: LedgerGroupOptions) {
    this.options = options;
    const { loop, id, group, founders } = options;
    this.member = loop.join({
      id, group, founders,
      onReport: (report) => this.note(report), onTick: () => this.tick(),
    });
    this.applied = this.member.base.index;
    this.state = stateOf(this.member.base.state);
  }

  get index(): number {
    return this.state.index;
  }

  private note(report: RaftReport): void {
    switch (report.kind) {
      case 'applied': return this.apply(report);
      case 'restored':
        this.state = stateOf(report.state);
        this.applied = report.index;
        this.bytesSinceState = 0;
        this.snapshot = null;
        return;
      case 'state-wanted':
        this.bytesSinceState = Infinity;
        return;
      case 'role':
        this.term = report.term;
        this.leader = report.leader;
        return this.takeRole(report.isSettled);
      case 'members':
        this.members = report;
        return;
      default: this.leading?.note(report);
    }
  }

  private apply({ index, term, data }: Extract<RaftReport, { readonly kind: 'applied' }>): void {
    this.applied = index;
    this.bytesSinceState += data.length;
    if (data.length === 0 || this.leading?.takesApplied({ index, term }) === true) return;
    applyEntry(this.state, { index, data });
  }

  private takeRole(isSettled: boolean): void {
    const { leading, options } = this;
    if (leading !== null && (!isSettled || leading.term !== this.term)) {
      this.leading = null;
      this.wanted = null;
      leading.end(replaced());
      options.onFollow();
    }
    if (!isSettled || this.leading !== null) return;
    // Hosts may have renewed with the leader before: every lease counts as just renewed.
    this.state = LedgerState.restore(this.state.store(), options.now().steadyMs);
    options.logger.info({ term: this.term, index: this.state.index }, 'this member decides');
    this.leading = new LeaderLog({
      term: this.term, state: this.state, give: this.member.give, isDiskFull: options.isDiskFull,
      keepers: {
        view: () => this.view(), change: (voters) => this.want(voters),
        place: () => ({ term: this.term, index: this.applied }),
        transfer: (to) => this.transfer(to),
      },
      nextNumber: () => {
        this.number += 1;
        return this.number;
      },
    });
    options.onLead(this.leading);
  }

  private tick(): void {
    const { leading, options } = this;
    leading?.proposeAgain();
    this.ticks += 1;
    for (const { id, isHeard } of this.member.progress()) {
      if (isHeard || !this.heardAt.has(id)) this.heardAt.set(id, this.ticks);
    }
    if (leading !== null && this.ticks % changeTicks === 0) this.changeMembers();
    if (leading !== null && options.isDiskFull() && this.ticks % transferTicks === 0) {
      const others = this.members.voters.filter((id) => id !== options.id);
      const next = others[this.ticks / transferTicks % others.length];
      if (next !== undefined) this.member.give((member) => member.transfer(next));
    }
    this.compact();
  }

  private compact(): void {
    if (this.snapshot === null) {
      if (this.bytesSinceState < (this.options.compactEveryBytes ?? compactEveryBytes)) return;
      this.bytesSinceState = 0;
      this.snapshot = { index: this.applied, slices: checkpointSlices(this.state.store()) };
    }
    const { index, slices } = this.snapshot;
    for (let count = 0; count < slicesPerTick; count += 1) {
      const slice = slices.next();
      if (slice.done !== true) continue;
      this.snapshot = null;
      this.member.give((member) => member.compact(index, slice.value));
      return;
    }
  }

  private view(): LedgerGroupView {
    const progress = new Map(this.member.progress().map((one) => [one.id, one]));
    const { voters, learners } = this.members;
    return {
      wanted: this.wanted,
      members: this.options.known.map(({ id, name, address }) => ({
        id, name, address, decides: id === this.options.id,
        role: voters.includes(id) ? 'voter' : learners.includes(id) ? 'learner' : 'outside',
        behind: progress.get(id)?.behind ?? 0,
        silentForMs: id === this.options.id || !progress.has(id) ? 0
          : (this.ticks - (this.heardAt.get(id) ?? this.ticks)) * tickEveryMs,
      })),
    };
  }

  private want(voters: readonly number[]): LedgerGroupView {
    const unknown = voters.find((id) => !this.options.known.some((one) => one.id === id));
    if (unknown !== undefined) {
      throw new CodedError('input/invalid', `\`group.members\` of member ${this.options.id}, which `
        + `decides, does not name ${unknown}: write it there, in every member's configuration, and `
        + 'restart them one at a time');
    }
    this.wanted = voters;
    this.changeMembers();
    return this.view();
  }

  private transfer(to: number): LedgerGroupView {
    if (!this.members.voters.includes(to)) {
      throw new CodedError('input/invalid', `member ${to} has no vote, so it can not decide`);
    }
    if (to !== this.options.id) this.member.give((member) => member.transfer(to));
    return this.view();
  }

  private changeMembers(): void {
    const { wanted, members: now, options: { id: self, logger } } = this;
    if (wanted === null) return;
    const caughtUp = this.member.progress()
      .flatMap(({ id, behind, isHeard }) => (isHeard && behind === 0 ? [id] : []));
    const step = nextStep({ now, wanted, caughtUp, self });
    if (step.kind === 'done') this.wanted = null;
    if (step.kind === 'done' || step.kind === 'wait') return;
    logger.info({ step, wanted }, 'the members of the ledger change');
    this.number += 1;
    this.member.give((member) => (step.kind === 'transfer' ? member.transfer(step.to)
      : member.changeMembers(this.number, step)));
  }
}

interface LeaderLogOptions {
  readonly keepers: LogKeepers;
  readonly term: number;
  readonly state: LedgerState;
  readonly give: RunningMember['give'];
  readonly isDiskFull: () => boolean;
  readonly nextNumber: () => number;
}

/** The log as the leader of one term has it. */
class LeaderLog implements DecisionLog {
  readonly wantsCheckpoint = false;
  readonly term: number;
  readonly state: LedgerState;
  readonly keepers: LogKeepers;
  private readonly options: LeaderLogOptions;
  private readonly appends: TermAppends;
  private giveUp: (error: Error) => void = () => {};
  private readonly questions = new Map<number, Question>();
  /** Asked in this tick, shared by all who ask in it. */
  private asking: Promise<void> | null = null;
  failure: Error | null = null;

  constructor(options: LeaderLogOptions) {
    this.options = options;
    this.term = options.term;
    this.state = options.state;
    this.keepers = options.keepers;
    this.appends = new TermAppends(options);
  }

  /** One at a time, as the core does. */
  async append(lines: readonly LogLine[], apply: () => void): Promise<void> {
    if (this.failure !== null) throw this.failure;
    if (this.options.isDiskFull()) {
      throw new CodedError('disk/full', 'the ledger has no room for its log');
    }
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    this.giveUp = reject;
    // The core applies it, with what only a leader knows.
    this.appends.append(encodeLines(lines), () => {
      apply();
      resolve();
    });
    await promise;
  }

  proposeAgain(): void {
    this.appends.proposeAgain();
  }

  confirm(): Promise<void> {
    this.asking ??= Promise.resolve().then(() => {
      this.asking = null;
      if (this.failure !== null) throw this.failure;
      const { promise, resolve, reject } = Promise.withResolvers<void>();
      const number = this.options.nextNumber();
      this.questions.set(number, { resolve, reject });
      this.options.give((member) => member.read(number));
      return promise;
    });
    return this.asking;
  }

  note(report: RaftReport): void {
    this.appends.note(report);
    if (report.kind === 'readable') {
      this.questions.get(report.number)?.resolve();
      this.questions.delete(report.number);
    }
  }

  takesApplied(place: LogPlace): boolean {
    return this.appends.takesApplied(place);
  }

  end(error: Error): void {
    this.failure = error;
    this.giveUp(error);
    for (const { reject } of this.questions.values()) reject(error);
    this.questions.clear();
  }

  async checkpoint(): Promise<void> {}

  async close(): Promise<void> {}
}
