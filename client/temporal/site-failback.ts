/** Client for the `failbackSite` workflow. */
import type { Client } from '@temporalio/client';
import { siteFailbackId } from '../../contracts/identity.ts';
import { failbackSiteType } from '../../contracts/sites/failback.ts';
import type { FailbackOutcome, FailbackSiteInput } from '../../contracts/sites/failback.ts';
import { runWorkflow } from './runs.ts';

/** Runs or joins the failback. After its end, a new run continues with the remaining VMs. */
export const runFailback = (client: Client, input: FailbackSiteInput): Promise<FailbackOutcome> =>
  runWorkflow(client, {
    type: failbackSiteType, input, workflowId: siteFailbackId(input.site),
    workflowIdConflictPolicy: 'USE_EXISTING', workflowIdReusePolicy: 'ALLOW_DUPLICATE',
    staticSummary: `failback to site ${input.site}`,
  });
