/**
 * One refused VM ends a recovery before anything has changed. That suits a plan that somebody
 * wrote, but the other VMs of a lost host should not stay down for it.
 */
import type { FailureReport } from '../failures.ts';
import type { RecoveryPlan } from './plan.ts';
import type { RecoveryOutcome } from './recovery.ts';

export interface LeftOutVm {
  readonly vm: string;
  readonly reason: string;
  /** It should be running, and is not. */
  readonly isDown: boolean;
}

export interface RecoveryPlans {
  /** One for each repository. */
  readonly plans: readonly RecoveryPlan[];
  readonly leftOut: readonly LeftOutVm[];
  /** If a VM is refused, a plan must not go on with the others of its list. */
  readonly inseparable: readonly (readonly string[])[];
}

type RunPlan = (plan: RecoveryPlan) => Promise<RecoveryOutcome>;

/** Later runs drop all refused VMs at once, because the VMs that fit are down meanwhile. */
const singleGroupRunCountMax = 5;
/** A run can refuse VMs at three steps: for their points, their new hosts and their disks. */
const runCountMax = singleGroupRunCountMax + 4;

/** Such as a sign that the host is alive, or that another recovery is under way. */
const concernsAll = ({ code }: FailureReport): boolean =>
  code.startsWith('recovery/') || code.endsWith('/cancelled');

function refusedVms({ rows, failure }: RecoveryOutcome, { inseparable }: RecoveryPlans) {
  const isFinal = failure !== null
    || rows.some((row) => row.state !== 'unchanged' || (row.failure && concernsAll(row.failure)));
  if (isFinal) return [];
  const refused = new Set<string>(rows.filter((row) => row.failure).map(({ vm }) => vm));
  return rows.flatMap(({ vm, failure: own }): LeftOutVm[] => {
    const partner = inseparable.find((vms) => vms.includes(vm))?.find((one) => refused.has(one));
    const reason = own ? `${own.message}: ${own.detail}. ${own.remedy}`
      : partner && `it must be recovered together with ${partner}`;
    return reason ? [{ vm, reason, isDown: true }] : [];
  });
}

/** A partner that was placed took room, for want of which other VMs may have been refused. */
function firstPlacedGroup(
  refused: LeftOutVm[], { rows }: RecoveryOutcome, { inseparable }: RecoveryPlans,
): LeftOutVm[] | undefined {
  const placed = new Set<string>(
    rows.filter(({ host, failure }) => host !== null && failure === null).map(({ vm }) => vm));
  const partner = refused.find(({ vm }) => placed.has(vm));
  const group = partner && inseparable.find((vms) => vms.includes(partner.vm));
  return group && refused.filter(({ vm }) => group.includes(vm));
}

async function runOne(whole: RecoveryPlan, all: RecoveryPlans, run: RunPlan) {
  const leftOut: LeftOutVm[] = [];
  for (let [plan, count] = [whole, 1]; ; count += 1) {
    const outcome = await run(plan);
    let refused = refusedVms(outcome, all);
    if (count <= singleGroupRunCountMax) {
      refused = firstPlacedGroup(refused, outcome, all) ?? refused;
    }
    const vms = plan.vms.filter(({ name }) => !refused.some(({ vm }) => vm === name));
    if (refused.length === 0 || vms.length === 0 || count === runCountMax) {
      return { plan, outcome, leftOut, refused };
    }
    leftOut.push(...refused);
    // With the same name and request id, it would only find the refused run.
    plan = { ...whole, name: `${whole.name.replace(/-\d$/, '')}-${count + 1}`, vms };
  }
}

/** Runs the plans side by side, each again without its refused VMs. Returns what ran last. */
export async function runWithoutRefused(
  all: RecoveryPlans, run: RunPlan,
): Promise<RecoveryPlans & { readonly outcomes: readonly RecoveryOutcome[] }> {
  const ends = await Promise.all(all.plans.map((plan) => runOne(plan, all, run)));
  const withVms = ends.filter(({ plan, refused }) => refused.length < plan.vms.length);
  // If no VM remains, the refusal is the result.
  const kept = withVms.length === 0 ? ends : withVms;
  const dropped = ends.filter((end) => !kept.includes(end));
  return {
    ...all, plans: kept.map(({ plan }) => plan), outcomes: kept.map(({ outcome }) => outcome),
    leftOut: [...all.leftOut, ...ends.flatMap(({ leftOut }) => leftOut),
      ...dropped.flatMap(({ refused }) => refused)],
  };
}
