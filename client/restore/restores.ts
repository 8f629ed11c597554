/** Restoring and cloning a VM from a recovery point, and connecting a restored copy. */
import { cloneVmType } from '../../contracts/guest/snapshot.ts';
import { connectVmType, restoreVmType } from '../../contracts/replication/restore.ts';
import type { RestoreOutcome } from '../../contracts/replication/restore.ts';
import { parseDurationMs } from '../../contracts/units.ts';
import type { LifecycleOutcome, VmInput } from '../../contracts/vm-lifecycle.ts';
import { parseCloneVmInput, parseRestoreVmInput } from '../../contracts/workflow-input.ts';
import type { RunContext } from '../../contracts/workflow-input.ts';
import type { ClientContext } from '../context.ts';
import { abortably, pollProgress } from '../follow.ts';
import type { WaitOptions } from '../follow.ts';
import { OutcomeError } from '../outcome-error.ts';
import { invalid, readRequestId, readVmName, refuseUnknownOptions } from '../parse.ts';

export interface RestoreWait extends WaitOptions<{ readonly filledPercent: number | null }> {
  /** Also waits until the disks are filled. */
  readonly wait?: boolean | undefined;
  readonly request?: string | undefined;
}

export interface CloneOptions extends RestoreWait {
  /** Default: the VM as it is now. */
  readonly snapshot?: string | undefined;
  readonly host?: string | undefined;
}

export interface RestoreOptions extends RestoreWait {
  /** `latest`, a point's id, `snapshot:NAME`, a time with its zone, or an age: "10min ago". */
  readonly point: string;
  /** The name of a copy. */
  readonly as?: string | undefined;
  /** Confirms, instead of `as`, that the disks of the stopped VM are replaced. */
  readonly replace?: boolean | undefined;
  /** The repository. Default: the one that protects the VM. */
  readonly from?: string | undefined;
  /** The host of a copy. */
  readonly host?: string | undefined;
}

type Result<Outcome> = Extract<Outcome, { kind: 'completed' }> & { readonly workflowId: string };

export type RestoreResult = Result<RestoreOutcome>;

/** The methods throw an OutcomeError unless they completed. */
export interface Restores {
  /** Returns when the VM runs. */
  restore(vm: string, options: RestoreOptions): Promise<RestoreResult>;
  /** Boots a disconnected copy of a protected VM, with new MAC addresses and a new UUID. */
  clone(vm: string, as: string, options?: CloneOptions): Promise<RestoreResult>;
  /** Lets a copy use its network. `force` skips the check for an address that is in use. */
  connect(vm: string, options?: { readonly force?: boolean }): Promise<Result<LifecycleOutcome>>;
}

export const waitKeys = ['wait', 'request', 'onProgress', 'signal'];

const runs = () => import('../temporal/runs.ts');

export function readPoint(text: string, nowMs: number): string {
  const [, age] = /^(.+) ago$/.exec(text) ?? [];
  if (age === undefined) return text.replace(/^(\d{4}-\d\d-\d\d) /, '$1T').replace(/ UTC$/, 'Z');
  try {
    return new Date(nowMs - parseDurationMs(age, 's')).toISOString();
  } catch {
    throw invalid(text, 'write an age like "90s ago", "10min ago" or "2h ago"');
  }
}

function completed<Outcome extends LifecycleOutcome>(outcome: Outcome, workflowId: string) {
  const result = { ...outcome, workflowId };
  if (outcome.kind === 'completed') return result as unknown as Result<Outcome>;
  throw new OutcomeError(outcome.kind === 'failed' ? outcome.failure
    : { code: 'restore/cancelled', detail: workflowId }, result);
}

type Parser<Input> = (raw: unknown, context: RunContext) => Input;

/** Starts a workflow that boots a VM from a point, and follows it to its end. */
export async function runRestore(
  context: ClientContext,
  [verb, type, parse]: readonly [string, string, Parser<VmInput & { readonly as?: string }>],
  { onProgress, signal: given, ...fields }: RestoreWait & Readonly<Record<string, unknown>>,
): Promise<RestoreResult> {
  const { backend, world } = context;
  const request = readRequestId({ text: fields.request, world });
  const input = parse({ ...fields, request }, { runId: request, isScheduled: false });
  const workflowId = `${verb}/${input.as ?? input.vm}/${request}`;
  const [client, { startOnce, outcomeOf }, { heartbeatDetail }] = await Promise.all(
    [backend.temporal(), runs(), import('../temporal/heartbeat.ts')]);
  const handle = await startOnce(client,
    { type, workflowId, input, staticSummary: `${verb} ${input.vm}` });
  const read = async () => {
    const { status, raw } = await handle.describe();
    const fill = await heartbeatDetail<{ readonly percent: number }>(client,
      raw.pendingActivities?.find(({ activityType }) => activityType?.name === 'awaitFilled'));
    return { hasEnded: status.name !== 'RUNNING', filledPercent: fill?.percent ?? null };
  };
  await abortably(context, given, (signal) => pollProgress(context,
    { read, everyMs: 250, onProgress, signal, outcomeOf: ({ hasEnded }) => hasEnded || null }));
  return completed(await outcomeOf<RestoreOutcome>(client, workflowId), workflowId);
}

export const restoresOf = (context: ClientContext): Restores => ({
  restore: async (vm, { point, from, ...rest }) => {
    refuseUnknownOptions(rest, [...waitKeys, 'as', 'replace', 'host']);
    return runRestore(context, ['restore', restoreVmType, parseRestoreVmInput],
      { ...rest, vm, repository: from, point: readPoint(String(point), context.world.now()) });
  },
  clone: async (vm, as, options = {}) => {
    refuseUnknownOptions(options, [...waitKeys, 'snapshot', 'host']);
    return runRestore(context, ['clone', cloneVmType, parseCloneVmInput], { ...options, vm, as });
  },
  connect: async (name, { force = false } = {}) => {
    const vm = readVmName(name);
    const workflowId = `connect/${vm}/${readRequestId({ text: undefined, world: context.world })}`;
    return completed(await (await runs()).runWorkflow<LifecycleOutcome>(
      await context.backend.temporal(),
      { type: connectVmType, workflowId, input: { vm, force }, staticSummary: `connect ${vm}` },
    ), workflowId);
  },
});
