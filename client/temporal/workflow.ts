/** A workflow as its callers see it: its id rule, what a repeated start does, and its progress. */
import { randomUUID } from 'node:crypto';
import type { Client } from '@temporalio/client';
import { codedError } from './errors.ts';
import { outcomeHandle, startOnce, startRun } from './runs.ts';
import type { Origin, OutcomeHandle, WorkflowRun } from './runs.ts';

/** What a start does if its id is taken. */
type Repeat =
  /** Joins that run or returns its outcome. A run that left none is started again. */
  | 'once'
  /** The same, but never starts again. */
  | 'never'
  /** Joins it while it runs, and afterwards starts another. */
  | 'join'
  /** Terminates it. */
  | 'replace'
  /** The id gets a unique suffix, so it is never taken. */
  | 'separate';

export interface Started<Outcome> {
  readonly handle: OutcomeHandle<Outcome>;
  /** Under the rule `join`: an earlier run was found, which keeps its own input. */
  readonly joined: boolean;
  /** The outcome, if the start has found it already. */
  readonly recorded?: Outcome;
}

export interface Workflow<Input, Outcome, Progress = never> {
  readonly type: string;
  readonly id: (input: Input) => string;
  readonly repeat: Repeat
    | ((client: Client, run: WorkflowRun, input: Input) => Promise<Started<Outcome>>);
  /** Its title in Temporal's UI. Default: that of `describeRun`. */
  readonly summary?: (input: Input) => string;
  readonly options?: (input: Input) => Pick<WorkflowRun, 'typedSearchAttributes' | 'memo'>;
  /** Null while there is nothing to report. */
  readonly progress?: (client: Client, workflowId: string) => Promise<Progress | null>;
  /** Adds what other runs know to the outcome. */
  readonly complete?: (client: Client, outcome: Outcome) => Promise<Outcome>;
}

const idPolicies = {
  never: { workflowIdConflictPolicy: 'USE_EXISTING', workflowIdReusePolicy: 'REJECT_DUPLICATE' },
  join: { workflowIdConflictPolicy: 'FAIL', workflowIdReusePolicy: 'ALLOW_DUPLICATE' },
  replace:
    { workflowIdConflictPolicy: 'TERMINATE_EXISTING', workflowIdReusePolicy: 'ALLOW_DUPLICATE' },
  separate: {},
} as const;

interface StartOptions {
  readonly origin?: Origin | undefined;
  /** For the rule `separate`. */
  readonly suffix?: string;
}

export async function startWorkflow<Input extends object, Outcome>(
  client: Client, workflow: Workflow<Input, Outcome, unknown>, input: NoInfer<Input>,
  { origin, suffix = randomUUID() }: StartOptions = {},
): Promise<Started<Outcome>> {
  const { type, id, repeat, summary, options } = workflow;
  const workflowId = repeat === 'separate' ? `${id(input)}/${suffix}` : id(input);
  const run: WorkflowRun = {
    type, input, workflowId, origin, ...options?.(input),
    ...(summary && { staticSummary: summary(input) }),
  };
  if (typeof repeat === 'function') return repeat(client, run, input);
  if (repeat === 'once') return { handle: await startOnce(client, run), joined: false };
  const handle = await startRun<Outcome>(client, { ...run, ...idPolicies[repeat] });
  return { handle: handle ?? outcomeHandle(client, workflowId), joined: handle === null };
}

/** Starts or joins a workflow and returns its outcome, also a failed one. */
export async function runToEnd<Input extends object, Outcome>(
  client: Client, workflow: Workflow<Input, Outcome, unknown>, input: NoInfer<Input>,
): Promise<Outcome> {
  const { handle } = await startWorkflow(client, workflow, input);
  return handle.result().catch((error: unknown) => { throw codedError(error, handle.workflowId); });
}
