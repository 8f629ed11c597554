/** The workflows over all DNS names of the cluster. */
import { setCurrentDetails, setWorkflowOptions, sleep, workflowInfo } from '@temporalio/workflow';
import { problemCountMax, repairEveryMs } from '../../contracts/dns/activities.ts';
import type { NamesOutcome } from '../../contracts/dns/activities.ts';
import type { FailureReport } from '../../contracts/failures.ts';
import { endByFailure } from '../../contracts/run-end.ts';
import { failureOf } from '../failure-of.ts';
import { runPublic } from '../public-workflow.ts';
import { isScheduled } from '../search-attributes.ts';
import { updateNames } from './follow-names.ts';
import { dnsSteps } from './steps.ts';

const outcomeOf = (findProblems: () => Promise<FailureReport[]>): Promise<NamesOutcome> =>
  runPublic(null, {
    parse: () => ({ throwOnFailure: true }),
    run: async (): Promise<NamesOutcome> => {
      const found = await findProblems().catch((error: unknown) => [failureOf(error)]);
      return { version: 1, problems: found.slice(0, problemCountMax), failure: found[0] ?? null };
    },
    endOf: ({ failure }) => endByFailure(failure),
  });

/** A run for each pass would bury the users' runs in Temporal's list. */
async function keepRepairing(): Promise<FailureReport[]> {
  for (;;) {
    const problems = await updateNames().catch((error: unknown) => [failureOf(error)]);
    if (!isScheduled() || workflowInfo().continueAsNewSuggested) return problems;
    setCurrentDetails(`Last pass at ${new Date().toISOString()}: ${
      problems[0] === undefined ? 'no problems' : `${problems[0].code}: ${problems[0].detail}`}`);
    await sleep(repairEveryMs);
  }
}

/** Workflow `repairNames`, which a schedule starts while the cluster has a zone. */
export const repairNames = (): Promise<NamesOutcome> => outcomeOf(keepRepairing);
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, repairNames);

/** Workflow `checkNames`, which also tries the zones in which nothing has to change. */
export const checkNames = (): Promise<NamesOutcome> =>
  outcomeOf(async () => [...await dnsSteps.tryZones(), ...await updateNames()]);
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, checkNames);
