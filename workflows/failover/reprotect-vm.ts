/**
 * Sets a VM's recovery sites and waits until they can start it. There are no compensations: the
 * next run completes one that failed or was replaced.
 */
import { setCurrentDetails, setWorkflowOptions, sleep } from '@temporalio/workflow';
import { endByFailure } from '../../contracts/run-end.ts';
import type {
  RecoveryRow, ReprotectionOutcome, ReprotectVmInput,
} from '../../contracts/sites/reprotection.ts';
import { parseReprotectVmInput } from '../../contracts/workflow-input.ts';
import { failureOf } from '../failure-of.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps } from '../step-options.ts';

/** Sites check their free capacity every 30 seconds. */
const pollEveryMs = 5_000;

/** Workflow `reprotectVm`, id `reprotect/<vm>`; see contracts/sites/reprotection.ts. */
export function reprotectVm(raw: unknown): Promise<ReprotectionOutcome> {
  return runPublic(raw, {
    parse: parseReprotectVmInput, run: reprotect, endOf: ({ failure }) => endByFailure(failure),
  });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, reprotectVm);

async function reprotect(
  { vm, recovery, waitMs }: ReprotectVmInput,
): Promise<ReprotectionOutcome> {
  let rows: readonly RecoveryRow[] = [];
  const untilMs = Date.now() + waitMs;
  try {
    rows = await controlSteps.protectVm({ vm, recovery });
    while (rows.some(({ standby }) => standby !== 'ready') && Date.now() < untilMs) {
      setCurrentDetails(rows.map(({ site, standby }) =>
        `- \`${site}\` **${standby ?? 'does not expect it'}**`).join('\n'));
      await sleep(pollEveryMs);
      rows = await controlSteps.protectVm({ vm, recovery: rows.map(({ site }) => site) });
    }
    return { version: 1, vm, rows, failure: null };
  } catch (error) {
    return { version: 1, vm, rows, failure: failureOf(error) };
  }
}
