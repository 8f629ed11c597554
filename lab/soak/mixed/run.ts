/** Runs rounds of the mixed load until the time is over or one fails. */
import { writeFileSync } from 'node:fs';
import { Lab } from '../../lab.ts';
import type { SoakOptions } from '../soak.ts';
import { ApiUser } from './api-user.ts';
import { entriesOf, readStage, type MixedReading } from './readings.ts';
import { runRound } from './round.ts';
import { raiseStage } from './stage.ts';
import type { Counts } from './tally.ts';

export interface RoundRecord {
  readonly round: number;
  /** From the start of the first round to the end of this one. */
  readonly elapsedMs: number;
  readonly operations: Counts;
  readonly violations: readonly string[];
  readonly readings: readonly MixedReading[];
}

interface MixedOptions extends Omit<SoakOptions, 'onStep'> {
  readonly onRound: (record: RoundRecord) => void;
  /** Whether the rounds so far make the run fail. */
  readonly hasFailed: () => boolean;
}

async function runRounds(lab: Lab, options: MixedOptions): Promise<void> {
  const { minutes, random, tell, interrupted } = options;
  const stage = await raiseStage(lab, tell);
  const startedAtMs = performance.now();
  const elapsedMs = (): number => Math.round(performance.now() - startedAtMs);
  for (let round = 1; elapsedMs() < minutes * 60_000; round += 1) {
    tell(`round ${round}`);
    const user = new ApiUser(stage.api);
    const violations = await runRound({ stage, user, number: round, random });
    const readings = await readStage(stage, user).catch((error: Error) => {
      violations.push(`reading the lab: ${error.message}`);
      return [];
    });
    if (interrupted.aborted) return;
    options.onRound(
      { round, elapsedMs: elapsedMs(), operations: user.counts, violations, readings });
    if (violations.length > 0) return;
  }
}

export async function runMixed(options: MixedOptions): Promise<void> {
  options.tell('raising a lab');
  const lab = await Lab.raise({ hostCount: 2 });
  options.onLab(lab);
  let isBad = true;
  try {
    await runRounds(lab, options);
    if (options.interrupted.aborted) return;
    // It shows which files a growing place has.
    writeFileSync(lab.logPath('files'), entriesOf(lab).map((one) => `${one.join(' ')}\n`).join(''));
    isBad = options.hasFailed();
  } finally {
    if (!options.interrupted.aborted) options.onEnd(lab, isBad);
    options.tell('taking the lab down');
    await lab.lower();
  }
}
