/** Which steps are left, and their execution with a record of each. */
import { failureOfError } from '../../../client/failure-of-error.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { version } from '../../../lib/installation.ts';
import { compareReleases } from '../../../lib/releases.ts';
import type { UpgradeRecord } from './record.ts';
import { refusal, type Step } from './step.ts';

export function stepsLeft(steps: readonly Step[], record: UpgradeRecord | null): readonly Step[] {
  if (record !== null && compareReleases(record.release, version) > 0) {
    throw refusal(`this machine has been upgraded to ${record.release}, and this is ${version}. `
      + 'See "Go back" in docs/operations/upgrade.md');
  }
  if (record?.release !== version) return steps;
  const { finished } = record;
  // Old processes after a complete upgrade: the operator went back, or installed the package again.
  if (finished === null) return steps.some(({ isBehind }) => isBehind) ? steps : [];
  const first = steps.findIndex(({ name, isBehind }) => isBehind || !finished.includes(name));
  return first < 0 ? [] : steps.slice(first);
}

/** Runs `left`, the tail of `steps`. */
export async function runSteps(
  steps: readonly Step[], left: readonly Step[], { report, save }: {
    readonly report: (line: string) => void;
    readonly save: (finished: readonly string[] | null) => Promise<void>;
  },
): Promise<void> {
  for (const step of left) {
    const at = steps.indexOf(step);
    await save(steps.slice(0, at).map(({ name }) => name));
    report(`[${at + 1}/${steps.length}] ${step.summary}`);
    await step.run().catch((error: unknown) => {
      const { code, detail } = failureOfError(error);
      // A refusal promises that nothing has changed.
      const isRefusal = code === 'upgrade/refused' && at === 0;
      throw new CodedError(
        isRefusal ? code : 'upgrade/failed', `step ${step.name}: ${detail}`, error);
    });
  }
  await save(null);
}
