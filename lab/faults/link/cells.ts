/** What the link campaign does to which move, drawn from a seed and the run's number. Pure. */
import type { WanShape } from '../../network/wan.ts';
import { Random } from '../../sim/random.ts';

/** `hand-over`: the VM stands, and its last pages are about to leave. */
export const linkPhases = ['disk', 'memory', 'hand-over', 'post-copy'] as const;
export type LinkPhase = (typeof linkPhases)[number];

/** `none`: a control, which the others' bytes are compared with. */
export const linkFaults = [
  'none', 'cut', 'lane-killer', 'loss-burst', 'rate-steps', 'mode-change', 'cut-and-cancel',
] as const;
export type LinkFault = (typeof linkFaults)[number];

export interface LinkCell {
  readonly phase: LinkPhase;
  readonly fault: LinkFault;
}

/** A mode takes longer to change than a hand-over lasts; nothing is cancelled from there on. */
const phasesOf: Readonly<Record<LinkFault, readonly LinkPhase[]>> = {
  none: ['memory', 'post-copy'],
  cut: linkPhases, 'lane-killer': linkPhases, 'loss-burst': linkPhases, 'rate-steps': linkPhases,
  'mode-change': ['disk', 'memory'], 'cut-and-cancel': ['disk', 'memory'],
};

/** Every cell, in the order in which a campaign goes round. */
export const linkCells: readonly LinkCell[] =
  linkFaults.flatMap((fault) => phasesOf[fault].map((phase) => ({ phase, fault })));

export const nameOfLinkCell = ({ phase, fault }: LinkCell): string => `${fault} at ${phase}`;

const megabits = (count: number): number => count * 125_000;

/** The link while nothing is done to it; its mode is hybrid. */
export const healthyLink: WanShape = { rateBytesPerSecond: megabits(100), rttMs: 10, lossShare: 0 };

/** The link is so for a while; `forMs` null: until the move is over. */
export interface LinkStep extends Partial<WanShape> {
  readonly forMs: number | null;
  /** The step begins with a reset of lanes at this end. */
  readonly killsLanesAt?: 'source' | 'target';
}

/** One run. */
export interface LinkPlan extends LinkCell {
  /** The fault comes when so much of its phase has left the source. */
  readonly afterBytes: number;
  readonly steps: readonly LinkStep[];
}

/** Well below what the campaign's guest sends in each. */
const afterBytesMax: Readonly<Record<LinkPhase, number>> = {
  disk: 2e6, memory: 20e6, 'hand-over': 0, 'post-copy': 3e5,
};

function stepsOf(fault: LinkFault, random: Random): LinkStep[] {
  const whole = (from: number, to: number): number => Math.round(random.between(from, to));
  const several = (step: () => LinkStep): LinkStep[] => Array.from({ length: whole(3, 5) }, step);
  switch (fault) {
    case 'none': return [];
    // On both sides of the 1.5 s after which a silent peer counts as gone.
    case 'cut': return [{ lossShare: 1, forMs: whole(300, 4_000) }];
    case 'cut-and-cancel': return [{ lossShare: 1, forMs: null }];
    case 'lane-killer': return several(() =>
      ({ killsLanesAt: random.pick(['source', 'target'] as const), forMs: whole(100, 500) }));
    case 'loss-burst': return [
      { lossShare: whole(5, 40) / 100, burstPackets: whole(1, 8), forMs: whole(1_000, 3_000) }];
    case 'rate-steps': return several(() => ({
      rateBytesPerSecond: megabits(random.pick([5, 20, 50, 300])), forMs: whole(300, 900) }));
    case 'mode-change': return [{ rttMs: whole(80, 200), forMs: null }];
  }
}

/** Randomness of one run: the same whichever sitting it is in. */
export const randomOfRun = ({ seed, run }: { seed: number; run: number }): Random =>
  new Random(new Random(seed).word() + run);

export const planOf = (cell: LinkCell, random: Random): LinkPlan => ({
  ...cell, afterBytes: Math.round(afterBytesMax[cell.phase] * random.between(0.2, 1)),
  steps: stepsOf(cell.fault, random),
});
