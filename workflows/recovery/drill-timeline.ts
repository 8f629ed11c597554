/** Records the steps of one site's drill, for its report, the CLI and Temporal's UI. */
import { defineQuery, setCurrentDetails, setHandler } from '@temporalio/workflow';
import type { VmName } from '../../contracts/identity.ts';
import { drillTimelineQuery } from '../../contracts/recovery/drill.ts';
import type { DrillStep } from '../../contracts/recovery/drill.ts';
import { formatMillis } from '../../contracts/units.ts';

const timelineQuery = defineQuery<readonly DrillStep[]>(drillTimelineQuery);
const shownCountMax = 30;

export class DrillTimeline {
  /** The steps that have ended, in that order. */
  readonly steps: DrillStep[] = [];
  readonly #open = new Set<Pick<DrillStep, 'vm' | 'name'>>();

  constructor() {
    setHandler(timelineQuery, () => this.steps);
  }

  /** Runs a step. It has passed unless it throws or `hasPassed` says otherwise. */
  async step<T>(
    vm: VmName | null, name: string, run: () => Promise<T>,
    hasPassed: (result: T) => boolean = () => true,
  ): Promise<T> {
    const step = { vm, name, startedAtMs: Date.now() };
    let passed = false;
    this.#open.add(step);
    this.#show();
    try {
      const result = await run();
      passed = hasPassed(result);
      return result;
    } finally {
      this.#open.delete(step);
      this.steps.push({ ...step, endedAtMs: Date.now(), passed });
      this.#show();
    }
  }

  #show(): void {
    const rows = [
      ...this.steps.map(({ vm, name, passed, startedAtMs, endedAtMs }) => [vm ?? '', name,
        `${passed ? 'done' : '**failed**'} after ${formatMillis(endedAtMs - startedAtMs)}`]),
      ...[...this.#open].map(({ vm, name }) => [vm ?? '', name, '**running**']),
    ].slice(-shownCountMax);
    setCurrentDetails([['VM', 'Step', 'State'], ['---', '---', '---'], ...rows]
      .map((row) => `| ${row.join(' | ')} |`).join('\n'));
  }
}
