/**
 * Returns another site's VMs to it: each is shut down, released and offered. There are no
 * compensations: the next run completes a partial failback, or `failoverSite` restarts the VM here.
 */
import { setCurrentDetails, setWorkflowOptions } from '@temporalio/workflow';
import type { FailureReport } from '../../contracts/failures.ts';
import type {
  FailbackOutcome, FailbackRow, FailbackSiteInput, ReturningVm,
} from '../../contracts/sites/failback.ts';
import { failureOf } from '../failure-of.ts';
import { controlSteps, failoverSteps, hostSteps, stopSteps, surveySteps } from '../step-options.ts';

/** Guests that shut down at a time. */
const concurrency = 4;

/** Workflow `failbackSite`, id `failback-site/<site>`; see contracts/sites/failback.ts. */
export async function failbackSite(input: FailbackSiteInput): Promise<FailbackOutcome> {
  const rows: FailbackRow[] = [];
  try {
    const left = [...await surveySteps.surveyReturn({ site: input.site })];
    const returnNext = async (): Promise<void> => {
      for (let one = left.shift(); one !== undefined; one = left.shift()) {
        rows.push({ vm: one.vm, failure: await returnOne(one, input) });
        setCurrentDetails(rows.map(({ vm, failure }) =>
          `- \`${vm}\` ${failure === null ? '**offered**' : failure.detail}`).join('\n'));
      }
    };
    await Promise.all(Array.from({ length: concurrency }, returnNext));
    return { version: 1, rows, failure: null };
  } catch (error) {
    return { version: 1, rows, failure: failureOf(error) };
  }
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, failbackSite);

async function returnOne(
  { vm, epoch, host }: ReturningVm, { site, graceMs }: FailbackSiteInput,
): Promise<FailureReport | null> {
  try {
    if (host !== null) {
      await controlSteps.desire({ vm, desired: 'stopped' });
      await stopSteps(host, graceMs).stopVm({ version: 1, vm, epoch, graceMs })
        .catch((error: unknown) => {
          // A host that is gone stops it when its lease expires, and the ledger waits for that.
          if (failureOf(error).code !== 'host/unreachable') throw error;
        });
    }
    await failoverSteps.offerVm({ vm, epoch, to: site });
  } catch (error) {
    return failureOf(error);
  }
  // An unreachable host removes the files when its runner next starts.
  if (host !== null) {
    await hostSteps(host).destroyVmFiles({ version: 1, vm, epoch }).catch(() => undefined);
  }
  return null;
}
