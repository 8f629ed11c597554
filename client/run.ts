/** The handle of a long operation that has started. */
import type { Client } from '@temporalio/client';
import { workflowUrlOf, type ClientContext } from './context.ts';
import { codedOf } from './failure-of-error.ts';
import { abortably, pollProgress, progressEveryMs, throughOutage } from './follow.ts';
import type { WaitOptions } from './follow.ts';
import { codedError, isTemporalError } from './temporal/errors.ts';
import type { OutcomeHandle } from './temporal/runs.ts';
import type { Started, Workflow } from './temporal/workflow.ts';

export interface Run<Outcome, Progress = never> {
  /** The workflow id in Temporal. */
  readonly id: string;
  /** Its page in Temporal's UI, if the configuration names one. */
  readonly url: string | null;
  /** Waits for the end and returns the outcome, also a failed or cancelled one. */
  wait(options?: WaitOptions<Progress>): Promise<Outcome>;
}

/** Waits through an outage. A run that has ended without an outcome fails the wait at once. */
export async function awaitOutcome<Outcome>(
  context: ClientContext, handle: OutcomeHandle<Outcome>, signal: AbortSignal,
): Promise<Outcome> {
  const client = await context.backend.temporal();
  const end = await throughOutage(context, signal, async () => {
    try {
      return { outcome: await client.withAbortSignal(signal, () => handle.result()) };
    } catch (error) {
      const failure = codedOf(codedError(error, handle.workflowId));
      if (isTemporalError(error, 'WorkflowFailedError')) return { failure };
      throw failure;
    }
  });
  if (end.failure !== undefined) throw end.failure;
  return end.outcome;
}

export async function runOf<Outcome, Progress>(
  context: ClientContext, { progress, complete }: Workflow<never, Outcome, Progress>,
  { handle, joined }: Started<Outcome>,
): Promise<Run<Outcome, Progress> & Pick<Started<Outcome>, 'joined'>> {
  const id = handle.workflowId;
  const client: Client = await context.backend.temporal();
  const wait = ({ onProgress, signal: given }: WaitOptions<Progress> = {}): Promise<Outcome> =>
    abortably(context, given, (signal) => {
      const outcome = awaitOutcome(context, handle, signal)
        .then((end) => complete?.(client, end) ?? end);
      if (onProgress === undefined || progress === undefined) return outcome;
      // Temporal's SDK never removes its listener from a signal, so each poll gets its own.
      const poll = (): Promise<Progress | null> => abortably(context, signal,
        (own) => client.withAbortSignal(own, () => progress(client, id)));
      return Promise.race([outcome, pollProgress(context, {
        // Progress is only a hint: the wait for the outcome reports errors.
        read: () => poll().catch(() => null),
        onProgress: (now) => { if (now !== null) onProgress(now); },
        outcomeOf: (): Outcome | null => null, everyMs: progressEveryMs, signal,
      })]);
    });
  return { id, url: await workflowUrlOf(context, id), joined, wait };
}
