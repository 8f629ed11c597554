/**
 * Starts the VMs of a failed site on hosts of this site. The site group reassigns them once it has
 * seen the lease expire. A repeated run continues with the remaining VMs.
 */
import { setWorkflowOptions, sleep } from '@temporalio/workflow';
import { CodedError } from '../../contracts/failures.ts';
import type {
  FailoverSiteInput, GoneSite, SiteFailoverOutcome,
} from '../../contracts/host-failover.ts';
import { timing } from '../../contracts/limits.ts';
import { failoverRunEnd } from '../../contracts/run-end.ts';
import { parseFailoverSiteInput } from '../../contracts/workflow-input.ts';
import { runPublic } from '../public-workflow.ts';
import { surveySteps } from '../step-options.ts';
import { startElsewhere } from './start-elsewhere.ts';

/** Poll interval while the site's lease may still be valid. */
const pollEveryMs = 3_000;

/** Workflow `failoverSite`, id `failover-site/<site>`; see contracts/host-failover.ts. */
export function failoverSite(raw: unknown): Promise<SiteFailoverOutcome> {
  return runPublic(raw, { parse: parseFailoverSiteInput, run: failOver, endOf: failoverRunEnd });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, failoverSite);

function failOver(input: FailoverSiteInput): Promise<SiteFailoverOutcome> {
  const { site, policy, throwOnFailure = false } = input;
  return startElsewhere({
    of: { site }, policy, throwOnFailure, survey: () => readFailedSite(input) });
}

/** Polls the failed site until its lease must have expired. */
async function readFailedSite({ site, offeredOnly }: FailoverSiteInput): Promise<GoneSite> {
  const isAliveFromMs = Date.now() + timing.siteLapseMsMax;
  for (;;) {
    const gone = await surveySteps.surveyGoneSite({ site, offeredOnly });
    if (gone.isOver) return gone;
    if (Date.now() >= isAliveFromMs) throw new CodedError('site/alive', site);
    await sleep(pollEveryMs);
  }
}
