/** Protecting VMs, points on demand, and the state of replication. */
import { z } from 'zod';
import { checkInput } from '../../contracts/input/problems.ts';
import { protectionFields } from '../../contracts/replication/protection-input.ts';
import {
  backupVmType, protectVmType, unprotectVmType,
} from '../../contracts/replication/protection.ts';
import type {
  ProtectionOutcome, ReplicationStatus,
} from '../../contracts/replication/protection.ts';
import type { ClientContext } from '../context.ts';
import { abortably, throughOutage } from '../follow.ts';
import type { WaitOptions } from '../follow.ts';
import { readRequestId, readVmName } from '../parse.ts';
import type { Duration } from '../parse.ts';
import { readReplication } from '../host-status/replication.ts';

/** An option that is left out keeps its value. Times and the group may be 'none'. */
export interface ProtectOptions extends WaitOptions<ReplicationStatus> {
  /** The repository. */
  readonly to?: string;
  readonly rpo?: Duration;
  readonly fencing?: string;
  readonly group?: string;
  readonly applicationConsistentEvery?: Duration;
  /** False returns before the first point is complete. */
  readonly wait?: boolean;
}

/** Each method returns the workflow's outcome, whose `failure` is null on success. */
export interface Protections {
  protect(vm: string, options: ProtectOptions): Promise<ProtectionOutcome>;
  /** `force` ends witness fencing although the repository is unreachable. */
  unprotect(vm: string, options?: { readonly force?: boolean }): Promise<ProtectionOutcome>;
  backup(vm: string, options?: WaitOptions<ReplicationStatus>): Promise<ProtectionOutcome>;
  /** Every protected VM of the site. */
  status(): Promise<readonly ReplicationStatus[]>;
}

async function run(
  context: ClientContext, { type, verb }: { readonly type: string; readonly verb: string },
  input: { readonly vm: string }, { onProgress, signal }: WaitOptions<ReplicationStatus> = {},
): Promise<ProtectionOutcome> {
  const { world, backend } = context;
  const workflowId = `${verb}/${input.vm}/${readRequestId({ text: undefined, world })}`;
  const [client, { outcomeOf, startOnce }, { heartbeatDetail }] = await Promise.all([
    backend.temporal(), import('../temporal/runs.ts'), import('../temporal/heartbeat.ts')]);
  const handle = await startOnce(
    client, { type, input, workflowId, staticSummary: `${verb} ${input.vm}` });
  const report = async (ended: AbortSignal): Promise<void> => {
    for (await world.sleep(1_000); !ended.aborted; await world.sleep(1_000)) {
      // Progress is only a hint: the wait for the outcome reports errors.
      const status = await handle.describe()
        .then(({ raw }) => heartbeatDetail<ReplicationStatus>(client, raw.pendingActivities?.[0]))
        .catch(() => null);
      if (status !== null && !ended.aborted) onProgress?.(status);
    }
  };
  return abortably(context, signal, (ended) => {
    if (onProgress !== undefined) void report(ended);
    return throughOutage(context, ended, () => outcomeOf<ProtectionOutcome>(client, workflowId));
  });
}

export const protectionsOf = (context: ClientContext): Protections => ({
  protect: async (vm, { onProgress, signal, to, wait = true, ...rest }) => {
    const settings = checkInput({
      schema: z.strictObject(protectionFields), value: { repository: to, ...rest },
      source: 'protect',
      fieldName: ([key]) => context.optionName(key === 'repository' ? 'to' : String(key)),
    });
    const input = { vm: readVmName(vm), wait, ...settings };
    return run(context, { type: protectVmType, verb: 'protect' }, input, { onProgress, signal });
  },
  unprotect: async (vm, { force = false } = {}) => {
    const input = { vm: readVmName(vm), force };
    return run(context, { type: unprotectVmType, verb: 'unprotect' }, input);
  },
  backup: async (vm, options) =>
    run(context, { type: backupVmType, verb: 'backup' }, { vm: readVmName(vm) }, options),
  status: async () => readReplication(
    context.backend, await (await context.backend.ledger()).listVms()),
});
