/** Client for host and site failovers: start or join, query, wait. */
import type { Client } from '@temporalio/client';
import {
  failoverHostType, failoverId, failoverSiteType, hostFailoverMessages,
} from '../../contracts/host-failover.ts';
import type {
  FailoverHostInput, FailoverOutcome, FailoverSiteInput, FailoverStatus, HostFailoverRow,
  OfHost, OfSite,
} from '../../contracts/host-failover.ts';
import { failoverOutcome } from './lifecycle.ts';
import { codedError, outcomeOf, startRun } from './runs.ts';

/**
 * Starts the failover, or joins the running one, which keeps its own policy. After its end, a new
 * run continues with the remaining VMs.
 */
export async function startFailover(
  client: Client, input: FailoverHostInput | FailoverSiteInput,
): Promise<{ readonly joined: boolean }> {
  const isOfHost = 'host' in input;
  const started = await startRun(client, {
    type: isOfHost ? failoverHostType : failoverSiteType, input, workflowId: failoverId(input),
    workflowIdConflictPolicy: 'FAIL', workflowIdReusePolicy: 'ALLOW_DUPLICATE',
    staticSummary: `failover of ${isOfHost ? input.host : `site ${input.site}`}`,
  });
  return { joined: started === null };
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
  const outcome = await outcomeOf<FailoverOutcome & Of>(client, failoverId(of));
  const rows = await client.withDeadline(Date.now() + partsMsMax, () =>
    Promise.all(outcome.rows.map((row) => rowWithParts(client, row))));
  return { ...outcome, rows };
}
