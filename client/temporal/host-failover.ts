/** Client for host and site failovers: start or join, query, wait. */
import type { Client } from '@temporalio/client';
import {
  failoverHostType, failoverId, failoverSiteType, hostFailoverMessages, type FailoverHostInput,
  type FailoverOutcome, type FailoverSiteInput, type FailoverStatus, type HostFailoverRow,
  type OfHost, type OfSite,
} from '../../contracts/host-failover.ts';
import { codedError } from './errors.ts';
import { failoverOutcome } from './lifecycle.ts';
import { outcomeOf } from './runs.ts';
import { startWorkflow, type Workflow } from './workflow.ts';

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

async function withParts<Outcome extends FailoverOutcome>(
  client: Client, outcome: Outcome,
): Promise<Outcome> {
  const rows = await client.withDeadline(Date.now() + partsMsMax, () =>
    Promise.all(outcome.rows.map((row) => rowWithParts(client, row))));
  return { ...outcome, rows };
}

type FailoverInput = FailoverHostInput | FailoverSiteInput;

/** After its end, a new run continues with the remaining VMs. */
export const failoverWorkflow = (
  of: 'host' | 'site',
): Workflow<FailoverInput, FailoverOutcome, FailoverStatus> => ({
  type: of === 'host' ? failoverHostType : failoverSiteType, id: failoverId, repeat: 'join',
  summary: (input) => `failover of ${'host' in input ? input.host : `site ${input.site}`}`,
  progress: (client, id) => client.workflow.getHandle(id).query(hostFailoverMessages.status),
  complete: withParts,
});

export async function startFailover(
  client: Client, input: FailoverInput,
): Promise<{ readonly joined: boolean }> {
  const workflow = failoverWorkflow('host' in input ? 'host' : 'site');
  return { joined: (await startWorkflow(client, workflow, input)).joined };
}

/** Waits for the outcome. Failure of one that was terminated: migration/cancelled. */
export const outcomeOfFailover = async <Of extends OfHost | OfSite>(
  client: Client, of: Of,
): Promise<FailoverOutcome & Of> =>
  withParts(client, await outcomeOf<FailoverOutcome & Of>(client, failoverId(of)));
