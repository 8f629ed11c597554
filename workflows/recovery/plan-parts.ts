/**
 * Runs one step of a large plan in child workflows, each for some of its VMs. A VM costs 70 to 170
 * events, so one history could not hold them; the parent's has only about ten for each child.
 */
import { startChild, workflowInfo } from '@temporalio/workflow';
import type { FailureReport } from '../../contracts/failures.ts';
import { controlTaskQueue, type VmName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import { planLimits, type RecoveryPlan } from '../../contracts/recovery/plan.ts';
import { batchSummary } from '../../contracts/run-description.ts';
import { failureOf } from '../failure-of.ts';

/** So many fit one payload even with the longest cloud-init data. */
const partVmCountMax = 50;

export const isLargePlan = ({ vms }: Pick<RecoveryPlan, 'vms'>): boolean =>
  vms.length > planLimits.singleRunVmCountMax;

export interface PartItem {
  readonly row: { readonly vm: VmName; failure: FailureReport | null };
}

/** A step changes the rows of its items, and never throws. */
export type PartStep = (items: never, common: never) => Promise<readonly PartItem[] | void>;

export interface PartInput {
  readonly step: string;
  readonly items: readonly PartItem[];
  readonly common: unknown;
}

export interface PartOutcome {
  readonly rows: readonly PartItem['row'][];
  readonly results: readonly PartItem[];
}

export const partsOf = <Item>(items: readonly Item[]): Item[][] =>
  Array.from({ length: Math.ceil(items.length / partVmCountMax) },
    (_, at) => items.slice(at * partVmCountMax, (at + 1) * partVmCountMax));

/** The body of a child workflow. */
export async function runPart(
  steps: Readonly<Record<string, PartStep>>, { step, items, common }: PartInput,
): Promise<PartOutcome> {
  const results = await steps[step]!(items as never, common as never) ?? [];
  return { rows: items.map(({ row }) => row), results };
}

type ResultOf<Step extends PartStep> = Exclude<Awaited<ReturnType<Step>>, void>;

/** Calls the steps of the child workflow `type` as if they ran here, on the caller's own rows. */
export function partRunner<Steps extends Record<keyof Steps, PartStep>>(type: string) {
  let startedCount = 0;
  const start = async (input: PartInput): Promise<{ readonly end: Promise<PartItem[]> }> => {
    const rows = new Map(input.items.map(({ row }) => [row.vm, row]));
    const take = (outcome: PartOutcome): PartItem[] => {
      for (const row of outcome.rows) Object.assign(rows.get(row.vm)!, row);
      return outcome.results.map((result) => ({ ...result, row: rows.get(result.row.vm)! }));
    };
    const fail = (error: unknown): PartItem[] => {
      for (const row of rows.values()) row.failure ??= failureOf(error);
      return [];
    };
    startedCount += 1;
    return startChild<(input: PartInput) => Promise<PartOutcome>>(type, {
      workflowId: `plan-part/${workflowInfo().runId}/${startedCount}`, args: [input],
      taskQueue: controlTaskQueue, workflowTaskTimeout: timing.workflowTaskTimeoutMs,
      staticSummary: `${input.step}: ${batchSummary(input.items.map(({ row }) => row.vm))}`,
    }).then((child) => ({ end: child.result().then(take, fail) }),
      (error: unknown) => ({ end: Promise.resolve(fail(error)) }));
  };
  return async <Name extends keyof Steps & string>(
    step: Name, items: Parameters<Steps[Name]>[0] & readonly PartItem[],
    common: Parameters<Steps[Name]>[1],
  ): Promise<ResultOf<Steps[Name]>> => {
    const ends: Promise<PartItem[]>[] = [];
    // They run side by side, but one workflow task could not carry all their inputs.
    for (const part of partsOf<PartItem>(items)) {
      ends.push((await start({ step, items: part, common })).end);
    }
    return (await Promise.all(ends)).flat() as unknown as ResultOf<Steps[Name]>;
  };
}
