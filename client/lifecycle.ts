/** The ends of the requests on one VM. */
import type {
  CreateProgress, LifecycleCompleted, LifecycleOutcome,
} from '../contracts/vm-lifecycle.ts';
import type { WaitOptions } from './follow.ts';
import { OutcomeError } from './outcome-error.ts';
import type { Run } from './run.ts';
import type { LifecycleStep } from './temporal/lifecycle.ts';

/** The outcome of a life-cycle request, with its workflow. */
export type VmResult = LifecycleOutcome & {
  readonly step: LifecycleStep;
  readonly workflowId: string;
  readonly workflowUrl: string | null;
};

export type LifecycleRun = Run<LifecycleOutcome, CreateProgress>;

export interface StepListeners {
  /** Called once Temporal has the request. */
  readonly onWaiting?: ((step: string) => void) | undefined;
  /** Called about twice a second while a creation copies an image, or an edit encrypts a disk. */
  readonly onProgress?: ((progress: CreateProgress) => void) | undefined;
}

export async function endOfStep(
  run: LifecycleRun, { onWaiting, onProgress }: StepListeners = {},
): Promise<VmResult> {
  const step = run.id.split('/')[0] as LifecycleStep;
  onWaiting?.(step);
  return { workflowId: run.id, workflowUrl: run.url, step, ...await run.wait({ onProgress }) };
}

/** Throws an OutcomeError unless the request completed. */
export function completedStep(result: VmResult): VmResult & LifecycleCompleted {
  if (result.kind === 'completed') return result;
  throw new OutcomeError(result.kind === 'failed' ? result.failure
    : { code: 'migration/cancelled', detail: `${result.step} of ${result.vm}` }, result);
}

export type Completed<Outcome> =
  Extract<Outcome, { kind: 'completed' }> & { readonly workflowId: string };

/** Waits for a request that uses a recovery point. Throws an OutcomeError unless it completed. */
export async function completedRestore<Outcome extends LifecycleOutcome, Progress>(
  run: Run<Outcome, Progress>, options?: WaitOptions<Progress>,
): Promise<Completed<Outcome>> {
  const outcome: LifecycleOutcome = await run.wait(options);
  const result = { ...outcome, workflowId: run.id };
  if (outcome.kind === 'completed') return result as Completed<Outcome>;
  throw new OutcomeError(outcome.kind === 'failed' ? outcome.failure
    : { code: 'restore/cancelled', detail: run.id }, result);
}
