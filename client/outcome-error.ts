/** The error for work that ran but did not complete. */
import { CodedError } from '../contracts/failures.ts';
import type { FailureReport } from '../contracts/failures.ts';

/** A failed or cancelled operation. `outcome` has the details, such as where the VM runs now. */
export class OutcomeError<Outcome = unknown> extends CodedError {
  readonly outcome: Outcome;

  constructor({ code, detail }: Pick<FailureReport, 'code' | 'detail'>, outcome: Outcome) {
    super(code, detail);
    this.outcome = outcome;
  }
}
