/** A leader's appends to its group's log in one term, one record at a time. */
import type { RunningMember } from './loop.ts';
import type { RaftReport } from './member.ts';

export interface LogPlace {
  readonly index: number;
  readonly term: number;
}

interface Append {
  readonly number: number;
  readonly record: Buffer;
  readonly apply: () => void;
  /** Where the leader's log has it; null when it has to be proposed (again). */
  place: LogPlace | null;
}

export interface TermAppendsOptions {
  readonly give: RunningMember['give'];
  /** A number that no other proposal or question of this member has. */
  readonly nextNumber: () => number;
}

export class TermAppends {
  private readonly options: TermAppendsOptions;
  private pending: Append | null = null;

  constructor(options: TermAppendsOptions) {
    this.options = options;
  }

  /** `apply` is called when the record is decided, and not at all when the term ends before. */
  append(record: Buffer, apply: () => void): void {
    this.pending = { number: this.options.nextNumber(), record, apply, place: null };
    this.proposeAgain();
  }

  /** Proposes a refused record again. It is in no log, so this is safe until the term ends. */
  proposeAgain(): void {
    const { pending } = this;
    if (pending === null || pending.place !== null) return;
    this.options.give((member) => member.propose(pending.number, pending.record));
  }

  note(report: RaftReport): void {
    if (report.kind === 'accepted' && report.number === this.pending?.number) {
      this.pending.place = report;
    }
  }

  /** True when this entry is the pending record, which is applied then. */
  takesApplied({ index, term }: LogPlace): boolean {
    const { pending } = this;
    if (pending?.place?.index !== index || pending.place.term !== term) return false;
    this.pending = null;
    pending.apply();
    return true;
  }
}
