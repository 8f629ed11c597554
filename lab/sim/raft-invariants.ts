/**
 * What must never happen in a Raft group, whatever falls, lags or is cut off (Ongaro 2014, figure
 * 3.2), judged from what members write and tell. It has its own copy of every log and of what was
 * decided.
 */
import { loadAddon } from '../../runners/data-plane/addon.ts';
import type { RaftCommand, RaftReport } from '../../runners/group/raft/member.ts';
import type { MemberId } from '../../runners/group/engine-driver.ts';
import { cheapHash } from './cheap-signatures.ts';

type Applied = Extract<RaftReport, { readonly kind: 'applied' }>;
type Role = Extract<RaftReport, { readonly kind: 'role' }>;

/** Terms of one member's entries, as it has given them to its disk. */
interface KnownLog {
  start: { readonly index: number; readonly term: number };
  terms: number[];
}

/** What an index came to. */
interface Outcome {
  readonly term: number;
  readonly digest: number;
  /** The state after it. */
  readonly state: string;
}

const termAt = ({ start, terms }: KnownLog, index: number): number | undefined =>
  (index === start.index ? start.term : terms[index - start.index - 1]);

export class RaftInvariants {
  readonly violations: string[] = [];
  /** The highest index that anybody has told to be decided. */
  decidedIndex = 0;
  private readonly decided = new Map<number, Outcome>();
  private readonly logs: KnownLog[] = [];
  /** Who led in each term, and in which of its lives. */
  private readonly leaders = new Map<number, string>();
  private readonly lives: number[] = [];
  /** By index and term: what the entry says, and the term before it. */
  private readonly entries = new Map<string, string>();
  private readonly told: number[] = [];
  /** Where each proposal came out. */
  private readonly proposals = new Map<string, number>();
  private readonly members = new Map<number, string>();

  violate(what: string): void {
    this.violations.push(what);
  }

  noteProposed(data: string): void {
    this.proposals.set(data, 0);
  }

  /** A member begins with what its disk holds; it tells again what was decided after its state. */
  judgeStart(member: MemberId, entries: readonly Buffer[], base: number): void {
    this.lives[member] = (this.lives[member] ?? 0) + 1;
    this.logs[member] = { start: { index: 1, term: 1 }, terms: [] };
    for (const entry of entries) this.noteWritten(member, entry);
    this.told[member] = base;
  }

  /** To be called with all that a member writes, before it is durable. */
  judgeCommand(member: MemberId, command: RaftCommand): void {
    if (command.kind === 'persist') this.noteWritten(member, command.entry);
    else if (command.kind === 'compact') {
      for (const entry of command.entries) this.noteWritten(member, entry);
    }
  }

  /** Log matching: entries of one index and term are equal, and so is all that is before them. */
  private noteWritten(member: MemberId, entry: Buffer): void {
    const log = this.logs[member] as KnownLog;
    const { start, entries } = loadAddon().raftEntriesOf(entry);
    if (start !== null) Object.assign(log, { start, terms: [] });
    for (const { index, term, digest } of entries) {
      const text = `${termAt(log, index - 1)} ${digest}`;
      const place = `${index} ${term}`;
      const known = this.entries.get(place);
      if (known === undefined) this.entries.set(place, text);
      else if (known !== text) this.violate(`${member} has another entry ${place} than others`);
      log.terms.length = index - log.start.index - 1;
      log.terms.push(term);
    }
  }

  /** `state` is that of the member after what it tells. */
  judgeReport(member: MemberId, report: RaftReport, state: string): void {
    if (report.kind === 'applied') this.judgeApplied(member, report, state);
    else if (report.kind === 'role') this.judgeRole(member, report);
    else if (report.kind === 'members') {
      const text = JSON.stringify([report.voters, report.learners, report.leaving]);
      const known = this.members.get(report.index) ?? text;
      this.members.set(report.index, known);
      if (known !== text) this.violate(`${member} has other members since ${report.index}`);
    } else if (report.kind === 'restored') {
      if (this.decided.get(report.index)?.state !== state) {
        this.violate(`${member} has loaded a state after ${report.index} that nobody had`);
      }
      this.told[member] = report.index;
    }
  }

  /** State machine safety: one entry an index, in order, and the same state after it. */
  private judgeApplied(member: MemberId, { index, term, data }: Applied, state: string): void {
    const before = this.told[member] ?? 0;
    if (index !== before + 1) this.violate(`${member} has applied ${index} after ${before}`);
    this.told[member] = index;
    const text = data.toString('latin1');
    const outcome = { term, digest: cheapHash(text), state };
    const known = this.decided.get(index);
    if (known === undefined) {
      this.decided.set(index, outcome);
      this.decidedIndex = Math.max(this.decidedIndex, index);
      if (text !== '') this.judgeProposal(text, index);
    } else if (known.term !== term || known.digest !== outcome.digest) {
      this.violate(`${member} has applied another entry at ${index} than others`);
    } else if (known.state !== state) {
      this.violate(`${member} has another state after ${index} than others`);
    }
  }

  private judgeProposal(text: string, index: number): void {
    const known = this.proposals.get(text);
    if (known === undefined) this.violate(`${text} at ${index} was never proposed`);
    else if (known !== 0) this.violate(`${text} was decided at ${known} and at ${index}`);
    this.proposals.set(text, index);
  }

  /** Election safety, and leader completeness: it has what was decided in the terms before. */
  private judgeRole(member: MemberId, { term, leader }: Role): void {
    if (leader !== member + 1) return;
    const life = `${member} in its life ${this.lives[member]}`;
    const known = this.leaders.get(term) ?? life;
    this.leaders.set(term, known);
    if (known !== life) this.violate(`${life} leads in term ${term}, like ${known}`);
    const log = this.logs[member] as KnownLog;
    let index = this.decidedIndex;
    while (index > log.start.index && (this.decided.get(index)?.term ?? 0) >= term) index -= 1;
    if (index <= log.start.index) return;
    if (termAt(log, index) !== this.decided.get(index)?.term) {
      this.violate(`${member} leads in term ${term} without ${index}, which was decided`);
    }
  }

  /** A read that was asked for when `floor` was the highest decided index. */
  judgeRead(member: MemberId, { floor }: { readonly floor: number }): void {
    const applied = this.told[member] ?? 0;
    if (applied < floor) {
      this.violate(`${member} answers a read at ${applied}, and ${floor} was decided before it`);
    }
  }
}
