/**
 * Starts the VMs of a site that is gone on hosts of this one. The group of sites gives them away
 * once it has seen the lease end; begun again it goes on with what is left.
 */
import { setWorkflowOptions, sleep } from '@temporalio/workflow';
import { CodedError } from '../../contracts/failures.ts';
import type {
  FailoverSiteInput, GoneSite, SiteFailoverOutcome,
} from '../../contracts/host-failover.ts';
import { timing } from '../../contracts/limits.ts';
import { startElsewhere } from './start-elsewhere.ts';
import { surveySteps } from '../step-options.ts';

/** Between two looks at a site whose lease may last. */
const pollEveryMs = 3_000;

/** Workflow `failoverSite`, id `failover-site/<site>`; see contracts/host-failover.ts. */
export function failoverSite(input: FailoverSiteInput): Promise<SiteFailoverOutcome> {
  const { site, policy } = input;
  return startElsewhere({ of: { site }, policy, survey: () => estimateOf(input) });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, failoverSite);

/** A site that has only just gone is looked at until its lease has to be over. */
async function estimateOf({ site, offeredOnly }: FailoverSiteInput): Promise<GoneSite> {
  const isAliveFromMs = Date.now() + timing.siteLapseMsMax;
  for (;;) {
    const gone = await surveySteps.surveyGoneSite({ site, offeredOnly });
    if (gone.isOver) return gone;
    if (Date.now() >= isAliveFromMs) throw new CodedError('site/alive', site);
    await sleep(pollEveryMs);
  }
}
