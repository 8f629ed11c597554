/** A stack of compensations: the steps that undo a workflow's work. The caller decides when. */
import { CancellationScope } from '@temporalio/workflow';
import { failureReport } from '../contracts/failures.ts';
import type { FailureReport } from '../contracts/failures.ts';
import { failureOf } from './failure-of.ts';

/** Pushed before the step they undo, so that a step that failed half-way is undone as well. */
export class Compensations {
  readonly #entries: { readonly name: string; readonly undo: () => Promise<void> }[] = [];
  readonly #failed: FailureReport[] = [];

  /** Does nothing if one of that name is already waiting, as after a repeated step. */
  push(name: string, undo: () => Promise<void>): void {
    if (!this.#entries.some((entry) => entry.name === name)) this.#entries.push({ name, undo });
  }

  get failures(): readonly FailureReport[] {
    return this.#failed;
  }

  /** Records the failure of a compensation that ran outside the stack. */
  note(name: string, error: unknown): void {
    const { code, detail } = failureOf(error);
    this.#failed.push(failureReport(code, `${name}: ${detail}`));
  }

  /** Runs all in reverse order, even after a cancellation, and returns the failures by name. */
  async run(): Promise<readonly FailureReport[]> {
    await CancellationScope.nonCancellable(async () => {
      for (const { name, undo } of this.#entries.splice(0).reverse()) {
        try {
          await undo();
        } catch (error) {
          this.note(name, error);
        }
      }
    });
    return this.#failed;
  }
}
