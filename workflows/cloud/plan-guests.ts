/** Judges the guests of a drill or recovery on copies of their points, before anything changes. */
import { isCancellation } from '@temporalio/workflow';
import { guestProblems, lastingProblems } from '../../contracts/cloud/guest.ts';
import { providerOf, type CloudName } from '../../contracts/cloud/places.ts';
import { failureReport, type FailureReport } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import { bootGroups, type PlanVm, type RecoveryPlan } from '../../contracts/recovery/plan.ts';
import type { FoundPoint } from '../../contracts/recovery/restore.ts';
import { failureOf } from '../failure-of.ts';
import { uncheckedNote } from './move-guest.ts';
import { firmwareOf } from './plan-move.ts';
import { firstCloudSteps, newRun } from './steps.ts';

export type GuestVerdict =
  | { readonly kind: 'ready' | 'to-prepare' }
  | { readonly kind: 'refused' | 'unchecked'; readonly failure: FailureReport };

/** Each takes over a GiB of the cloud worker's memory. */
const helperCount = 2;
/** The VMs of a recovery are down meanwhile, so what is only to be checked gets no more time. */
const checkMsMax = 5 * 60_000;

const verdict = (kind: 'refused' | 'unchecked', detail: string, remedy: string): GuestVerdict =>
  ({ kind, failure: { ...failureReport('cloud/guest', detail), remedy } });
const refused = (detail: string) => verdict('refused', detail, 'Correct the guest, or give it '
  + '`guest: prepare` or `guest: trust` in the plan. `recover` also takes `--prepare-guest`, and '
  + '`--trust-guest` to start the VMs as they are.');
const unchecked = (reason: string) => verdict('unchecked', uncheckedNote(reason),
  'Log in to the VM and check it. `guest: trust` in the plan skips the inspection.');

async function judge(
  { guest: mode = 'check' }: PlanVm, { source, spec }: FoundPoint, cloud: CloudName, leftMs: number,
): Promise<GuestVerdict> {
  if (mode === 'trust') return { kind: 'ready' };
  if (mode === 'check' && leftMs <= 0) return unchecked('the other VMs have used up the time');
  try {
    const guest = await firstCloudSteps.inspectCopy({
      point: source, run: newRun('check'), mode: 'inspect',
      ...(mode === 'check' && { timeoutMs: leftMs }),
    });
    // A guest works without the kernel's console, and the plan's checks may not need it.
    const judged = mode === 'check' ? { ...guest, hasSerialConsole: true } : guest;
    const problems = guestProblems(judged, providerOf(cloud), firmwareOf(spec));
    const obstacles = mode === 'check' ? problems : lastingProblems(guest, providerOf(cloud));
    if (obstacles.length > 0) return refused(obstacles.join('; '));
    const isReady = mode === 'check' || (problems.length === 0 && guest.hasHealthUnit);
    return { kind: isReady ? 'ready' : 'to-prepare' };
  } catch (error) {
    if (isCancellation(error)) throw error;
    return (mode === 'check' ? unchecked : refused)(failureOf(error).detail);
  }
}

/** In boot order, for the plan's VMs that have a point here. */
export async function judgeGuests(
  plan: RecoveryPlan, cloud: CloudName, points: ReadonlyMap<VmName, FoundPoint>,
): Promise<Map<VmName, GuestVerdict>> {
  const verdicts = new Map<VmName, GuestVerdict>();
  const untilMs = Date.now() + checkMsMax;
  const waiting = bootGroups(plan).flat().filter(({ name }) => points.has(name)).values();
  await Promise.all(Array.from({ length: helperCount }, async () => {
    for (const vm of waiting) {
      verdicts.set(vm.name, await judge(vm, points.get(vm.name)!, cloud, untilMs - Date.now()));
    }
  }));
  return verdicts;
}
