/**
 * The one history of a simulated ledger, put together from what its members apply: all apply the
 * same, each line is a step of the specification, no move ends twice (P5), and no answer is older
 * than its request or newer than what is decided.
 */
import { decodeLines } from '../../../runners/group/ledger-log/log-format.ts';
import { lineProblem } from '../../../runners/group/ledger-log/verify.ts';
import { LedgerState } from '../../../runners/ownership/state.ts';
import type { Answer } from './caller.ts';

export class History {
  /** After all that anybody has applied. */
  readonly state = new LedgerState(0);
  /** Lines by the kind of their event. */
  readonly lineCounts = new Map<string, number>();
  private readonly decided = new Map<number, Buffer>();
  private readonly violate: (what: string) => void;

  constructor(violate: (what: string) => void) {
    this.violate = violate;
  }

  judgeApplied({ index, data }: { readonly index: number; readonly data: Buffer }): void {
    const known = this.decided.get(index);
    if (known !== undefined) {
      if (!known.equals(data)) this.violate(`members have applied different entries at ${index}`);
      return;
    }
    this.decided.set(index, data);
    const { state, lineCounts } = this;
    for (const line of decodeLines(data) ?? []) {
      const problem = line.index === state.index + 1
        ? lineProblem(line, state) : `it follows line ${state.index}`;
      if (problem !== null) this.violate(`line ${line.index}: ${problem}`);
      state.apply(line.change);
      lineCounts.set(line.event.kind, (lineCounts.get(line.event.kind) ?? 0) + 1);
    }
  }

  /** A request is made now; answers what judges its answer. */
  judgeRequest(): (answer: Answer) => void {
    const floor = this.state.index;
    return ({ request, index, verdicts }) => {
      if (index < floor) {
        this.violate(`${request.kind} was asked after line ${floor}, and answered at ${index}`);
      }
      if (verdicts.some((verdict) => verdict.accepted && verdict.index > this.state.index)) {
        this.violate(`${request.kind} was answered before it was decided`);
      }
    };
  }
}
