/**
 * The protected site's half of a planned failover: shuts the plan's VMs down in reverse boot order,
 * stores their closing points and releases them. `recoverVms` then starts them at any site, this
 * one included. A repeated run continues where one stopped.
 */
import { setWorkflowOptions } from '@temporalio/workflow';
import type { FailureReport } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import { bootGroups, type PlanVm } from '../../contracts/recovery/plan.ts';
import { parseHandOverVmsInput } from '../../contracts/recovery/recovery-input.ts';
import type { HandoverOutcome, HandOverVmsInput } from '../../contracts/recovery/recovery.ts';
import { endByRows } from '../../contracts/run-end.ts';
import { failureOf } from '../failure-of.ts';
import { forEachRow } from './claim.ts';
import { isLargePlan, partRunner, runPart } from './plan-parts.ts';
import type { PartInput, PartItem, PartOutcome } from './plan-parts.ts';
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
    if (isLargePlan(plan)) return await handOverInParts({ plan, graceMs }, ceded);
    await Promise.all(
      plan.vms.filter(({ name }) => !ceded.includes(name)).map(({ name }) => tryPoint(name)));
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

/** Nothing is stopped unless the store takes writes and every first copy is complete. */
async function tryPoint(vm: VmName): Promise<void> {
  const { host } = await controlSteps.locate({ vm });
  await pointSteps(host).takePoint({ vm, freeze: false });
}

type Items = readonly (PartItem & { readonly isCeded: boolean })[];
const steps = {
  check: async (items: Items, _: null) => {
    await forEachRow(items, ({ row }) => tryPoint(row.vm));
  },
  stop: async (items: Items, graceMs: number) => {
    await forEachRow(items, ({ row, isCeded }) => handOver(row.vm, graceMs, isCeded));
  },
};

/** Child workflow `handOverPart`. */
export function handOverPart(input: PartInput): Promise<PartOutcome> {
  return runPart(steps, input);
}
setWorkflowOptions({ versioningBehavior: 'AUTO_UPGRADE' }, handOverPart);

async function handOverInParts(
  { plan, graceMs }: HandOverVmsInput, ceded: readonly VmName[],
): Promise<HandoverOutcome> {
  const inParts = partRunner<typeof steps>('handOverPart');
  const itemsOf = (vms: readonly PlanVm[]): Items =>
    vms.map(({ name: vm }) => ({ row: { vm, failure: null }, isCeded: ceded.includes(vm) }));
  const checked = itemsOf(plan.vms).filter(({ isCeded }) => !isCeded);
  await inParts('check', checked, null);
  const [failure = null] = checked.flatMap(({ row }) => row.failure ?? []);
  const rows: PartItem['row'][] = [];
  for (const group of failure === null ? bootGroups(plan).toReversed() : []) {
    const items = itemsOf(group);
    await inParts('stop', items, graceMs);
    rows.push(...items.map(({ row }) => row));
    if (items.some(({ row }) => row.failure !== null)) break;
  }
  return { version: 1, rows, failure };
}

async function handOver(vm: VmName, graceMs: number, isCeded: boolean): Promise<void> {
  const { host, epoch } = await controlSteps.desire({ vm, desired: 'stopped' });
  if (!isCeded) {
    await stopSteps(host, graceMs).stopVm({ version: 1, vm, epoch, graceMs });
    await pointSteps(host).takePoint({ vm, freeze: false });
  }
  await recoveryHostSteps(host).releaseVm({ vm });
}
