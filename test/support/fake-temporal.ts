/** Temporal's client without a server. A script answers, and every write is recorded. */
import type { Client } from '@temporalio/client';

export const temporalError = (name: string, cause?: unknown): Error => Object.assign(new Error(name, { cause }), { name });

export interface Script {
  start?: (type: string, options: any) => void;
  describe?: (id: string) => object;
  query?: (id: string) => unknown;
  update?: (id: string, command: any) => unknown;
  result?: (id: string, signal: AbortSignal | undefined) => unknown;
  list?: (query: string) => object[];
  /** The migration that a workflow runs or relays to. */
  canonicalId?: (id: string) => string | null;
}

export function fakeTemporal(script: Script, writes: object[] = []): Client {
  let signal: AbortSignal | undefined;
  const getHandle = (workflowId: string) => ({
    workflowId,
    describe: async () => ({
      workflowId, runId: 'run-1', status: { name: 'RUNNING' }, startTime: new Date(0), searchAttributes: {}, raw: {},
      ...script.describe?.(workflowId),
    }),
    query: async () => script.query?.(workflowId),
    result: async () => script.result?.(workflowId, signal),
    executeUpdate: async (kind: string, { args }: any) => {
      writes.push({ workflowId, kind, args });
      return script.update?.(workflowId, { kind, ...args[0] });
    },
    signal: async (...args: unknown[]) => writes.push({ workflowId, args }),
    cancel: async () => writes.push({ workflowId, kind: 'cancel' }),
  });
  const start = async (type: string, options: any) => {
    writes.push({ type, ...options });
    script.start?.(type, options);
    return getHandle(options.workflowId);
  };
  const getWorkflowExecutionHistory = async ({ execution }: any) => {
    const workflowId = script.canonicalId?.(execution.workflowId);
    const workflowType = { name: 'migrateVm' };
    return { history: { events: !workflowId ? [] : [{ workflowExecutionStartedEventAttributes: { workflowType } },
      { startChildWorkflowExecutionInitiatedEventAttributes: { workflowType, workflowId } }] } };
  };
  return {
    options: { namespace: 'default' },
    withDeadline: (_: number, call: () => unknown) => call(),
    withAbortSignal: (given: AbortSignal, call: () => unknown) => {
      signal = given;
      const answer = call();
      signal = undefined;
      return answer;
    },
    workflow: { getHandle, start, signalWithStart: start, list: ({ query }: any) => script.list?.(query) ?? [] },
    schedule: {
      list: () => [],
      create: async (options: object) => writes.push(options),
      getHandle: (scheduleId: string) => ({ delete: async () => writes.push({ scheduleId, kind: 'delete' }), unpause: async () => writes.push({ scheduleId, kind: 'unpause' }) }),
    },
    workflowService: { getWorkflowExecutionHistory, deleteWorkflowExecution: async () => undefined },
  } as unknown as Client;
}
