/**
 * The protected site's half of a planned failover: shuts the plan's VMs down in reverse boot order,
 * stores their closing points and releases them. `recoverVms` then starts them at any site, this
 * one included. A repeated run continues where one stopped.
 */
import { setWorkflowOptions } from '@temporalio/workflow';
import type { FailureReport } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import { bootGroups } from '../../contracts/recovery/plan.ts';
import { parseHandOverVmsInput } from '../../contracts/recovery/recovery-input.ts';
import type { HandoverOutcome, HandOverVmsInput } from '../../contracts/recovery/recovery.ts';
import { endByRows } from '../../contracts/run-end.ts';
import { failureOf } from '../failure-of.ts';
import { pointSteps } from './protection-steps.ts';
import { runPublic } from '../public-workflow.ts';
import { controlSteps, stopSteps } from '../step-options.ts';
import { recoveryHostSteps, recoverySteps } from './recovery-steps.ts';

/** Workflow `handOverVms`, id `handover/<plan>`. */
export function handOverVms(raw: unknown): Promise<HandoverOutcome> {
  return runPublic(raw, { parse: parseHandOverVmsInput, run, endOf: endByRows });
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, handOverVms);

async function run({ plan, graceMs }: HandOverVmsInput): Promise<HandoverOutcome> {
  const rows: { vm: VmName; failure: FailureReport | null }[] = [];
  try {
    const { ceded } = await recoverySteps.checkHandover({ plan });
    // Nothing is stopped unless the store takes writes and every first copy is complete.
    await Promise.all(plan.vms.filter(({ name }) => !ceded.includes(name)).map(async ({ name }) => {
      const { host } = await controlSteps.locate({ vm: name });
      await pointSteps(host).takePoint({ vm: name, freeze: false });
    }));
    for (const group of bootGroups(plan).toReversed()) {
      rows.push(...await Promise.all(group.map(async ({ name: vm }) => ({
        vm, failure: await handOver(vm, graceMs, ceded.includes(vm)).then(() => null, failureOf),
      }))));
      if (rows.some(({ failure }) => failure !== null)) break;
    }
    return { version: 1, rows, failure: null };
  } catch (error) {
    return { version: 1, rows, failure: failureOf(error) };
  }
}

async function handOver(vm: VmName, graceMs: number, isCeded: boolean): Promise<void> {
  const { host, epoch } = await controlSteps.desire({ vm, desired: 'stopped' });
  if (!isCeded) {
    await stopSteps(host, graceMs).stopVm({ version: 1, vm, epoch, graceMs });
    await pointSteps(host).takePoint({ vm, freeze: false });
  }
  await recoveryHostSteps(host).releaseVm({ vm });
}
