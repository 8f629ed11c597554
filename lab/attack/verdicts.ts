/** Sums up the runs of each attack, for the table at the end. */
import { medianOfKnown } from '../../lib/quantile.ts';
import type { AttackResult } from './attack-run.ts';
import type { Attack } from './catalogue.ts';

export interface Verdict {
  readonly attack: string;
  /** What has to show it; null: nobody lies. */
  readonly shownBy: Attack['shownBy'] | null;
  readonly runs: number;
  /** Runs in which every liar was found, was proven to lie, and has lost its vote. */
  readonly found: number;
  readonly proven: number;
  readonly quarantined: number;
  readonly falseAccusations: number;
  readonly honestHours: number;
  /** Medians over the runs in which it came to that; null: in none. */
  readonly foundAfterMs: number | null;
  readonly quarantinedAfterMs: number | null;
  readonly executedPerSecond: number;
  /** The longest of all runs. */
  readonly longestPauseMs: number;
  readonly violations: number;
}

const sum = (numbers: readonly number[]): number => numbers.reduce((all, one) => all + one, 0);

const median = (numbers: readonly (number | null)[]): number | null =>
  medianOfKnown(numbers, 'upper');

export function verdictOn(
  attack: Attack | null, runs: readonly AttackResult[],
): Verdict {
  const count = (is: (run: AttackResult) => boolean): number => runs.filter(is).length;
  return {
    attack: runs[0]?.attack ?? '', shownBy: attack?.shownBy ?? null, runs: runs.length,
    found: count(({ isFound }) => isFound), proven: count(({ isProven }) => isProven),
    quarantined: count(({ quarantinedAfterMs }) => quarantinedAfterMs !== null),
    falseAccusations: sum(runs.map((run) => run.falseAccusations.length)),
    honestHours: sum(runs.map((run) => run.honestHours)),
    foundAfterMs: median(runs.map((run) => run.foundAfterMs)),
    quarantinedAfterMs: median(runs.map((run) => run.quarantinedAfterMs)),
    executedPerSecond: sum(runs.map((run) => run.executedPerSecond)) / runs.length,
    longestPauseMs: Math.max(...runs.map((run) => run.longestPauseMs)),
    violations: sum(runs.map((run) => run.violations.length)),
  };
}

export interface Aims {
  /** Attacks that leave proof: share of runs in which it was found. */
  readonly provenShare: number;
  readonly opinionShare: number;
  readonly habitShare: number;
  /** Over all runs, those in which nobody lies included. */
  readonly falseAccusations: number;
  readonly falseAccusationsPerHonestHour: number;
  readonly areReached: boolean;
}

export function aimsOf(verdicts: readonly Verdict[]): Aims {
  const share = (shownBy: Attack['shownBy'], of: 'found' | 'proven'): number => {
    const those = verdicts.filter((verdict) => verdict.shownBy === shownBy);
    const runs = sum(those.map((verdict) => verdict.runs));
    return runs === 0 ? 1 : sum(those.map((verdict) => verdict[of])) / runs;
  };
  const falseAccusations = sum(verdicts.map((verdict) => verdict.falseAccusations));
  const perHour = falseAccusations / sum(verdicts.map((verdict) => verdict.honestHours));
  const [provenShare, habitShare] = [share('proof', 'proven'), share('habit', 'found')];
  const opinionShare = share('opinion', 'found');
  const violations = sum(verdicts.map((verdict) => verdict.violations));
  return {
    provenShare, opinionShare, habitShare, falseAccusations, falseAccusationsPerHonestHour: perHour,
    areReached: provenShare === 1 && opinionShare === 1 && habitShare >= 0.9 && perHour <= 0.01
      && violations === 0,
  };
}
