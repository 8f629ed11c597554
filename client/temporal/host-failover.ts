/** Client for host and site failovers: start or join, query, wait. */
import { WorkflowExecutionAlreadyStartedError } from '@temporalio/client';
import type { Client, WorkflowHandle } from '@temporalio/client';
import { CodedError } from '../../contracts/failures.ts';
import {
  failoverHostType, failoverId, failoverSiteType, hostFailoverMessages,
} from '../../contracts/host-failover.ts';
import type {
  FailoverHostInput, FailoverOutcome, FailoverSiteInput, FailoverStatus, HostFailoverRow,
  OfHost, OfSite,
} from '../../contracts/host-failover.ts';
import { controlTaskQueue } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { failoverOutcome } from './lifecycle.ts';
import { codedError } from './migration.ts';

type FailoverHandle<Of> = WorkflowHandle<() => Promise<FailoverOutcome & Of>>;

/**
 * Starts the failover, or joins the running one, which keeps its own policy. After its end, a new
 * run continues with the remaining VMs.
 */
export async function startFailover(
  client: Client, input: FailoverHostInput | FailoverSiteInput,
): Promise<{ readonly joined: boolean }> {
  const workflowId = failoverId(input);
  const isOfHost = 'host' in input;
  try {
    await client.workflow.start(isOfHost ? failoverHostType : failoverSiteType, {
      workflowId,
      taskQueue: controlTaskQueue,
      args: [input],
      workflowTaskTimeout: timing.workflowTaskTimeoutMs,
      workflowIdConflictPolicy: 'FAIL',
      workflowIdReusePolicy: 'ALLOW_DUPLICATE',
      staticSummary: `failover of ${isOfHost ? input.host : `site ${input.site}`}`,
    });
    return { joined: false };
  } catch (error) {
    if (error instanceof WorkflowExecutionAlreadyStartedError) return { joined: true };
    throw codedError(error, workflowId);
  }
}

/** Status of the running or last failover. Failures: migration/unknown, temporal/unreachable. */
export async function failoverStatus<Of extends OfHost | OfSite>(
  client: Client, of: Of,
): Promise<FailoverStatus & Of> {
  const workflowId = failoverId(of);
  try {
    return await client.workflow.getHandle(workflowId)
      .query<FailoverStatus & Of>(hostFailoverMessages.status);
  } catch (error) {
    throw codedError(error, workflowId);
  }
}

/** A VM's own run ends a moment after its start is in the ledger. */
const partsMsMax = 5_000;

/** Adds the timing of a failover that another caller started, from that run's outcome. */
async function rowWithParts(client: Client, row: HostFailoverRow): Promise<HostFailoverRow> {
  if (row.state !== 'running' || row.parts !== undefined) return row;
  const end = await failoverOutcome(client, row).catch(() => null);
  return end?.kind === 'completed' && end.parts !== undefined ? { ...row, parts: end.parts } : row;
}

/** Waits for the outcome. Failure of one that was terminated: migration/cancelled. */
export async function outcomeOfFailover<Of extends OfHost | OfSite>(
  client: Client, of: Of,
): Promise<FailoverOutcome & Of> {
  const workflowId = failoverId(of);
  const handle: FailoverHandle<Of> = client.workflow.getHandle(workflowId);
  try {
    const outcome = await handle.result();
    const rows = await client.withDeadline(Date.now() + partsMsMax, () =>
      Promise.all(outcome.rows.map((row) => rowWithParts(client, row))));
    return { ...outcome, rows };
  } catch (error) {
    if (error instanceof Error && error.cause instanceof Error
      && error.cause.name === 'TerminatedFailure') {
      throw new CodedError('migration/cancelled', `${workflowId} was terminated; what it has begun `
        + 'ends by itself, and the same command goes on', error);
    }
    throw codedError(error, workflowId);
  }
}
