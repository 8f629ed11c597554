/** What a client does with the failback of a site: start or join, and wait. */
import type { Client } from '@temporalio/client';
import { siteFailbackId } from '../../contracts/identity.ts';
import { failbackSiteType } from '../../contracts/sites/failback.ts';
import type { FailbackOutcome, FailbackSiteInput } from '../../contracts/sites/failback.ts';
import { runWorkflow } from './run-workflow.ts';

/** Runs it to its outcome; one that runs is joined. Begun again it goes on with what is left. */
export const runFailback = (client: Client, input: FailbackSiteInput): Promise<FailbackOutcome> =>
  runWorkflow(client, {
    type: failbackSiteType, input, workflowId: siteFailbackId(input.site),
    workflowIdConflictPolicy: 'USE_EXISTING', workflowIdReusePolicy: 'ALLOW_DUPLICATE',
    staticSummary: `failback to site ${input.site}`,
  });
