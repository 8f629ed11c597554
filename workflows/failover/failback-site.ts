/**
 * Returns another site's VMs to it: each is shut down, released and offered. There are no
 * compensations: the next run completes a partial failback, or `failoverSite` restarts the VM here.
 */
import { setCurrentDetails, setWorkflowOptions } from '@temporalio/workflow';
import { endByRows } from '../../contracts/run-end.ts';
import type {
  FailbackOutcome, FailbackRow, FailbackSiteInput, ReturningVm,
} from '../../contracts/sites/failback.ts';
import type { Stopped } from '../../contracts/vm-lifecycle.ts';
import { parseFailbackSiteInput } from '../../contracts/workflow-input.ts';
import { failureOf } from '../failure-of.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps, failoverSteps, hostSteps, surveySteps } from '../step-options.ts';
import { shutDown } from '../vm/shut-down.ts';

/** Guests that shut down at a time. */
const concurrency = 4;

/** Workflow `failbackSite`, id `failback-site/<site>`; see contracts/sites/failback.ts. */
export function failbackSite(raw: unknown): Promise<FailbackOutcome> {
  return runPublic(raw, { parse: parseFailbackSiteInput, run: failBack, endOf: endByRows });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, failbackSite);

async function failBack(input: FailbackSiteInput): Promise<FailbackOutcome> {
  const rows: FailbackRow[] = [];
  try {
    const left = [...await surveySteps.surveyReturn({ site: input.site })];
    const returnNext = async (): Promise<void> => {
      for (let one = left.shift(); one !== undefined; one = left.shift()) {
        rows.push(await returnOne(one, input));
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

async function returnOne(
  { vm, epoch, host }: ReturningVm, { site, graceMs }: FailbackSiteInput,
): Promise<FailbackRow> {
  let stopped: Stopped = {};
  try {
    if (host !== null) {
      await controlSteps.desire({ vm, desired: 'stopped' });
      stopped = await shutDown(host, { vm, epoch, graceMs }).catch((error: unknown) => {
        // A host that is gone stops it when its lease expires, and the ledger waits for that.
        if (failureOf(error).code !== 'host/unreachable') throw error;
        return {};
      });
    }
    await failoverSteps.offerVm({ vm, epoch, to: site });
  } catch (error) {
    return { vm, failure: failureOf(error), ...stopped };
  }
  if (host === null) return { vm, failure: null };
  return hostSteps(host).destroyVmFiles({ version: 1, vm, epoch }).then(
    () => ({ vm, failure: null, ...stopped }),
    (error: unknown) => ({ vm, failure: null, ...stopped, warning: failureOf(error) }));
}
