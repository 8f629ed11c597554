/** Looks for a seed at which the simulator finds what is wrong with a copy of the engine. */
import type { GroupCode } from '../../lab/sim/pbft-run.ts';
import { PbftRun } from '../../lab/sim/pbft-run.ts';
import type { Mutant } from '../ownership/mutants.ts';
import { mutated } from '../ownership/mutate.ts';

export interface Find {
  readonly seedCount: number;
  readonly violation: string | null;
}

/**
 * Always the same seeds: a mutant that is found once is found each time. Every fourth run has no
 * liar: these always ask for something, and some mistakes show in a quiet group only.
 */
export async function hunt(mutant: Mutant, seedCountMax: number): Promise<Find> {
  const copy = await mutated(mutant);
  try {
    const code: GroupCode = {
      ...await copy.load<Pick<GroupCode, 'PbftMember'>>('runners/group/pbft/engine.ts'),
      ...await copy.load<Pick<GroupCode, 'EngineDriver'>>('runners/group/engine-driver.ts'),
    };
    for (let seed = 1; seed <= seedCountMax; seed += 1) {
      const liarCount = seed % 4 === 0 ? 0 : 1;
      const run = new PbftRun({ seed, steps: 10_000, memberCount: 4, liarCount, code }).run();
      const [violation] = run.violations;
      if (violation !== undefined) return { seedCount: seed, violation };
    }
    return { seedCount: seedCountMax, violation: null };
  } finally {
    await copy.close();
  }
}
