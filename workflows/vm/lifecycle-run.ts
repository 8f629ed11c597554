/** State shared by the lifecycle workflows: status query, compensations and outcome. */
import {
  CancellationScope, defineQuery, setCurrentDetails, setHandler,
} from '@temporalio/workflow';
import type { HostName, VmName } from '../../contracts/identity.ts';
import { lifecycleMessages } from '../../contracts/vm-lifecycle.ts';
import type {
  LifecycleCompleted, LifecycleOutcome, LifecyclePhase, LifecycleStatus,
} from '../../contracts/vm-lifecycle.ts';
import { Compensations } from '../compensation.ts';
import { failureOf } from '../failure-of.ts';

const statusQuery = defineQuery<LifecycleStatus>(lifecycleMessages.status);

/** The part of a completed outcome that the steps return. */
export type Reached = Omit<LifecycleCompleted, 'version' | 'vm' | 'kind'>;

/** One lifecycle workflow in progress. */
export class LifecycleRun {
  readonly undo = new Compensations();
  readonly #vm: VmName;
  readonly #title: string;
  #host: HostName | null = null;
  #phase: LifecyclePhase = 'record';
  #outcome: LifecycleOutcome | null = null;

  constructor(vm: VmName, title: string) {
    this.#vm = vm;
    this.#title = title;
    setHandler(statusQuery, () => (
      { version: 1, vm: this.#vm, phase: this.#phase, outcome: this.#outcome }
    ));
  }

  enter(phase: LifecyclePhase, host: HostName | null = this.#host): void {
    this.#phase = phase;
    this.#host = host;
    setCurrentDetails(`${this.#title} \`${this.#vm}\` on \`${host ?? '?'}\`: **${phase}**`);
  }

  /** Runs the steps and returns the outcome. A failure or cancellation runs the compensations. */
  async outcomeOf(steps: () => Promise<Reached>): Promise<LifecycleOutcome> {
    try {
      this.#outcome = { version: 1, vm: this.#vm, kind: 'completed', ...(await steps()) };
    } catch (error) {
      this.#outcome = await CancellationScope.nonCancellable(() => this.#undone(error));
    }
    this.enter('done');
    return this.#outcome;
  }

  async #undone(error: unknown): Promise<LifecycleOutcome> {
    const failure = failureOf(error);
    this.enter('compensating');
    const compensationFailures = await this.undo.run();
    const named = { version: 1, vm: this.#vm, host: this.#host } as const;
    return failure.code === 'migration/cancelled'
      ? { ...named, kind: 'cancelled', compensationFailures }
      : { ...named, kind: 'failed', failure, compensationFailures };
  }
}
