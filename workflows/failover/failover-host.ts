/**
 * Starts the VMs of a host that is gone on other hosts. What is to be done is read from the ledger,
 * so one that is begun again goes on with what is left.
 */
import { setWorkflowOptions, sleep } from '@temporalio/workflow';
import { CodedError } from '../../contracts/failures.ts';
import type {
  FailoverHostInput, GoneHost, HostFailoverOutcome,
} from '../../contracts/host-failover.ts';
import type { HostName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { startElsewhere } from './start-elsewhere.ts';
import { decidingSteps } from '../step-options.ts';

/**
 * Workflow `failoverHost`, id `failover-host/<host>`; see contracts/host-failover.ts. A VM costs
 * about 12 events of the 51,200 that a history may have.
 */
export function failoverHost({ host, policy }: FailoverHostInput): Promise<HostFailoverOutcome> {
  return startElsewhere({ of: { host }, policy, survey: () => estimateOf(host) });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, failoverHost);

/** The ledger's view of a host that is gone; one that has only just died is looked at twice. */
async function estimateOf(host: HostName): Promise<GoneHost> {
  const { failoverSilentMsMin, failoverLookEveryMs } = timing;
  const first = await decidingSteps.surveyGoneHost({ host });
  if (first.silentForMs > failoverSilentMsMin) return first;
  await sleep(failoverSilentMsMin - first.silentForMs + failoverLookEveryMs);
  const second = await decidingSteps.surveyGoneHost({ host });
  if (second.silentForMs > failoverSilentMsMin) return second;
  throw new CodedError('host/alive', `${host}, ${(second.silentForMs / 1_000).toFixed(1)} s ago`);
}
