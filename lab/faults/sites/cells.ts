/**
 * Which faults a campaign between sites tries: the cells (phase, victim, fault), why some can't be
 * tried, what a cell may cost the guest, and which come first. The source is the site that has the
 * VM when a run begins, the target the other large one. Pure.
 */
import { isFaultPoint } from '../../../contracts/fault-points.ts';
import type { FaultPoint } from '../../../contracts/fault-points.ts';
import type { CutWay } from '../../network/far-networks.ts';
import { isAfterSettle, mayBootAnew, randomOf, wayTo } from '../cells.ts';
import type { Cell, Victim } from '../cells.ts';
import { mostFirst } from '../coverage.ts';
import type { Allowance } from '../verdict.ts';

/** Who is hurt. */
export const siteVictims = [
  'source-runner', 'source-vmm', 'source-ledger', 'source-voice', 'source-host', 'source-site',
  'target-runner', 'target-vmm', 'target-ledger', 'target-voice', 'target-host', 'target-site',
  'other-voice',
] as const;
export type SiteVictim = (typeof siteVictims)[number];

/** Longer than a host's lease of 12 s, and than a site's of 30 s. */
const stops = { 'sigstop-20s': 20_000, 'sigstop-40s': 40_000 } as const;
const cuts = { 'cut-40s': 'both', 'cut-out-40s': 'out', 'cut-in-40s': 'in' } as const;
const clocks = {
  'clock-step': { wallOffsetMs: 3_600_000, rate: 1 }, 'clock-fast': { wallOffsetMs: 0, rate: 2 },
  'clock-slow': { wallOffsetMs: 0, rate: 0.5 },
} as const;
type Keys<T> = keyof T;

/** What is done to it. */
export type SiteFault =
  | 'sigkill' | Keys<typeof stops> | Keys<typeof cuts> | Keys<typeof clocks>;
export const siteFaults = [
  'sigkill', ...Object.keys(stops), ...Object.keys(cuts), ...Object.keys(clocks),
] as readonly SiteFault[];

/** What a fault is made of. */
export type SiteHarm =
  | { readonly kind: 'kill' }
  | { readonly kind: 'stop'; readonly ms: number }
  | { readonly kind: 'cut'; readonly way: CutWay; readonly ms: number }
  | { readonly kind: 'clock'; readonly wallOffsetMs: number; readonly rate: number };

export function harmOf(fault: SiteFault): SiteHarm {
  if (fault === 'sigkill') return { kind: 'kill' };
  if (fault in stops) return { kind: 'stop', ms: stops[fault as Keys<typeof stops>] };
  if (fault in cuts) return { kind: 'cut', way: cuts[fault as Keys<typeof cuts>], ms: 40_000 };
  return { kind: 'clock', ...clocks[fault as Keys<typeof clocks>] };
}

/** Around each ordered request of a live move to another site, and before its source cleans up. */
const movePhases = [
  'control/prepare', 'source/quiesced', 'target/commit', 'target/started', 'source/release',
  'source/abort',
].flatMap((step) => [`${step}/before`, `${step}/after`]) as FaultPoint[];

/** Moments of the rest, with what they are. */
export const siteMoments = {
  'lease-end': 'the source is cut off from the others, and its VM has just stood still',
  'failover-waiting': 'the source is cut off, and the target waits for the end of its lease',
  'failover-starting': 'the source is cut off, and the target has the VM, which does not run yet',
  'failback-stopping': 'the VM is being shut down at the source, which will offer it',
  'failback-starting': 'the target has the VM that was offered, which does not run yet',
} as const;
export type SiteMoment = keyof typeof siteMoments;
export type SitePhase = FaultPoint | SiteMoment;
export const sitePhases: readonly SitePhase[] =
  [...movePhases, ...Object.keys(siteMoments) as SiteMoment[]];

const oneOf = <T extends string>(all: readonly T[]) => (text: string): text is T =>
  all.some((one) => one === text);
export const isSiteVictim = oneOf(siteVictims);
export const isSiteFault = oneOf(siteFaults);
export const isSitePhase = oneOf(sitePhases);

export interface SiteCell {
  readonly phase: SitePhase;
  readonly victim: SiteVictim;
  readonly fault: SiteFault;
}
export const nameOfSiteCell = ({ phase, victim, fault }: SiteCell): string =>
  `${victim} ${fault} at ${phase}`;

const isWhole = (victim: SiteVictim): boolean =>
  victim.endsWith('-site') || victim === 'other-voice';
const isCutOff = (phase: SitePhase): boolean =>
  phase === 'lease-end' || phase.startsWith('failover-');

/** The same inside a site: there a host is the largest victim. */
const insideSite = ({ phase, victim }: SiteCell): Cell => ({
  phase: phase as FaultPoint, fault: 'sigkill',
  victim: victim.replace(/-(site|runner)$/, '-host') as Victim,
});

/** Why a cell can't be tried; null when it can. */
export function obstacleOfSite(cell: SiteCell): string | null {
  const { phase, victim, fault } = cell;
  const harm = harmOf(fault);
  if (harm.kind === 'cut') {
    if (!isWhole(victim)) return 'a whole site is cut off';
    if (victim === 'source-site' && isCutOff(phase)) return 'it is cut off already';
  }
  if (harm.kind === 'clock') {
    if (victim.endsWith('-vmm') || victim.endsWith('-host') || victim.endsWith('-site')) {
      return 'clocks are set for single processes of ours';
    }
    if (victim.endsWith('-runner') && fault !== 'clock-step') {
      return 'its guards keep the host\'s time: no host has two monotonic clocks';
    }
  }
  if (victim.endsWith('-vmm') && harm.kind === 'stop') {
    return 'a VMM that hangs is its host\'s matter';
  }
  if (victim === 'target-vmm') {
    const isThere = isFaultPoint(phase) && wayTo(phase) === null
      && !phase.startsWith('control/prepare/');
    if (!isThere) return 'there is none at that time';
  }
  const isLeft = phase === 'failback-starting' || phase === 'source/release/after';
  if (victim === 'source-vmm' && isLeft) return 'there is none any more';
  return null;
}

/** How long a stopped host keeps nobody else from its VMs, ms: the lease, and then a failover. */
const outlastsLease = ({ fault }: SiteCell): boolean => harmOf(fault).kind === 'stop';

/**
 * Nothing is reverted between sites, so from its Ready on the target has the only image that may
 * run. A runner that is held just before Ready still sends it when only its VMM is killed.
 */
function losesCommittedImage({ phase, victim }: SiteCell): boolean {
  if (phase === 'target/commit/before') return victim === 'target-vmm';
  if (phase !== 'target/commit/after' && !phase.startsWith('target/started/')) return false;
  return ['target-vmm', 'target-runner', 'target-host', 'target-site'].includes(victim);
}

/** What a cell may cost by the rules of the protocol. */
export function allowedIn(cell: SiteCell): Allowance {
  const { phase, victim, fault } = cell;
  const isGone = fault === 'sigkill' || (outlastsLease(cell)
    && !victim.endsWith('-ledger') && !victim.endsWith('-voice'));
  const stands = outlastsLease(cell) && (victim.endsWith('-host') || victim.endsWith('-site'));
  if (!isFaultPoint(phase)) {
    const takesMemory = ['source-vmm', 'source-host', 'source-site'].includes(victim)
      || (victim === 'source-runner' && outlastsLease(cell));
    return {
      zombie: stands, bootAfterMove: true,
      newBoot: phase !== 'lease-end' || (isGone && takesMemory),
    };
  }
  const inside = insideSite(cell);
  const isRunnerKilled = victim.endsWith('-runner') && fault === 'sigkill';
  // A stopped site cannot replace its own host meanwhile.
  const isTargetStopped =
    victim === 'target-site' && outlastsLease(cell) && phase.startsWith('target/');
  return {
    zombie: stands, bootAfterMove: isAfterSettle(inside) || outlastsLease(cell),
    newBoot: isGone && !isRunnerKilled && !isTargetStopped
      && (mayBootAnew(inside) || losesCommittedImage(cell)),
  };
}

export interface SiteChoice {
  readonly victims: readonly SiteVictim[];
  readonly phases: readonly SitePhase[];
  readonly faults: readonly SiteFault[];
}

/** Cells of a choice, those that can't be tried included; empty lists mean all. */
export function siteCellsOf(choice: SiteChoice): SiteCell[] {
  const chosen = <T>(wanted: readonly T[], all: readonly T[]): readonly T[] =>
    (wanted.length === 0 ? all : wanted);
  return chosen(choice.faults, siteFaults).flatMap((fault) =>
    chosen(choice.victims, siteVictims).flatMap((victim) =>
      chosen(choice.phases, sitePhases).map((phase) => ({ phase, victim, fault }))));
}

/** Pairs of which each has to be tried, and what they are worth. */
export const siteGoals = ({ phase, victim, fault }: SiteCell): ReadonlyMap<string, number> =>
  new Map([
    [`victim, fault: ${victim}, ${fault}`, 2], [`phase, fault: ${phase}, ${fault}`, 2],
    [`phase, victim: ${phase}, ${victim}`, 1],
  ]);

/** The first `count` cells by what they add to those that were tried; equals by the seed. */
export function siteCellsInBreadth(
  cells: readonly SiteCell[],
  { seed, tried, count }: {
    readonly seed: number; readonly tried: readonly SiteCell[]; readonly count: number;
  },
): SiteCell[] {
  const random = randomOf(seed);
  const shuffled = cells.map((cell) => ({ cell, at: random() }))
    .toSorted((a, b) => a.at - b.at).map(({ cell }) => cell);
  return mostFirst(shuffled, {
    count, worthsOf: siteGoals, served: tried.flatMap((cell) => [...siteGoals(cell).keys()]) });
}
