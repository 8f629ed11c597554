/** Protecting VMs, points on demand, and the state of replication. */
import { randomUUID } from 'node:crypto';
import type { Client } from '@temporalio/client';
import { z } from 'zod';
import { checkInput } from '../../contracts/input/problems.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { protectionFields } from '../../contracts/replication/protection-input.ts';
import {
  backupVmType, protectedVms, protectVmType, replicationStatusType, unprotectVmType,
} from '../../contracts/replication/protection.ts';
import type {
  ProtectionOutcome, ReplicationStatus,
} from '../../contracts/replication/protection.ts';
import type { ClientContext } from '../context.ts';
import { abortably, throughOutage } from '../follow.ts';
import type { WaitOptions } from '../follow.ts';
import { readRequestId, readVmName } from '../parse.ts';
import type { Duration } from '../parse.ts';

/** Hosts get four seconds; the timeout also covers a missing control worker. */
const statusMsMax = 6_000;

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

/** One row for each protected VM among the entries; `unknown` if its host does not answer. */
export async function readReplication(
  client: Client | null, entries: readonly VmEntry[],
): Promise<readonly ReplicationStatus[]> {
  const wanted = protectedVms(entries);
  if (wanted.length === 0) return [];
  const heard = client === null ? [] : await import('../temporal/runs.ts').then(({ runProbe }) =>
    runProbe<readonly ReplicationStatus[]>(client, {
      type: replicationStatusType, input: { hosts: [...new Set(wanted.map(({ host }) => host))] },
      workflowId: `replication-status/${randomUUID()}`, workflowExecutionTimeout: statusMsMax,
      staticSummary: 'state of replication',
    })).catch(() => []);
  return wanted.map(({ vm, host, protection: { repository, rpoMs } }) =>
    heard.find((one) => one.vm === vm && one.host === host) ?? {
      vm, host, repository, rpoMs, state: 'unknown', newestPoint: null, pointAgeMs: null,
      lagMs: null, missed: null, failure: null, progress: null, freezeProblem: null,
    });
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
    await context.backend.temporal(), await (await context.backend.ledger()).listVms()),
});
