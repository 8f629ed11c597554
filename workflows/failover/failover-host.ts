/**
 * Starts the VMs of a failed host on other hosts. The work is read from the ledger, so a repeated
 * run continues with the remaining VMs.
 */
import { setWorkflowOptions, sleep } from '@temporalio/workflow';
import { CodedError } from '../../contracts/failures.ts';
import type {
  FailoverHostInput, GoneHost, HostFailoverOutcome,
} from '../../contracts/host-failover.ts';
import type { HostName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { failoverRunEnd } from '../../contracts/run-end.ts';
import { parseFailoverHostInput } from '../../contracts/workflow-input.ts';
import { runPublic } from '../public-workflow.ts';
import { decidingSteps } from '../step-options.ts';
import { startElsewhere } from './start-elsewhere.ts';

/**
 * Workflow `failoverHost`, id `failover-host/<host>`; see contracts/host-failover.ts. A VM costs
 * about 12 events of the 51,200 that a history may have.
 */
export function failoverHost(raw: unknown): Promise<HostFailoverOutcome> {
  return runPublic(raw, { parse: parseFailoverHostInput, run: failOver, endOf: failoverRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, failoverHost);

function failOver(input: FailoverHostInput): Promise<HostFailoverOutcome> {
  const { host, policy, throwOnFailure = false } = input;
  return startElsewhere({
    of: { host }, policy, throwOnFailure, survey: () => readFailedHost(host) });
}

/** Reads the failed host from the ledger; twice, if it has only just gone silent. */
async function readFailedHost(host: HostName): Promise<GoneHost> {
  const { failoverSilentMsMin, failoverLookEveryMs } = timing;
  const first = await decidingSteps.surveyGoneHost({ host });
  if (first.silentForMs > failoverSilentMsMin) return first;
  await sleep(failoverSilentMsMin - first.silentForMs + failoverLookEveryMs);
  const second = await decidingSteps.surveyGoneHost({ host });
  if (second.silentForMs > failoverSilentMsMin) return second;
  throw new CodedError('host/alive', `${host}, ${(second.silentForMs / 1_000).toFixed(1)} s ago`);
}
