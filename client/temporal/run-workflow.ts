/** Runs a workflow on the control queue and waits for its result. */
import type { Client, WorkflowStartOptions } from '@temporalio/client';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { codedError } from './migration.ts';

/** A workflow type with its input and start options. */
export type WorkflowRun<Input> = Pick<WorkflowStartOptions,
  'workflowId' | 'workflowExecutionTimeout' | 'workflowIdConflictPolicy' | 'workflowIdReusePolicy'
  | 'staticSummary'> & { readonly type: string; readonly input: Input };

/** Failures: those of Temporal. */
export async function runWorkflow<Input, Answer>(
  client: Client, { type, input, ...options }: WorkflowRun<Input>,
): Promise<Answer> {
  try {
    return await client.workflow.execute<(asked: unknown) => Promise<Answer>>(type, {
      ...options, args: [input], taskQueue: controlTaskQueue,
      workflowTaskTimeout: timing.workflowTaskTimeoutMs,
    });
  } catch (error) {
    throw codedError(error, options.workflowId);
  }
}
