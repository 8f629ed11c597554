/**
 * Graceful runner exit before an upgrade: the runner accepts no new migrations and exits when its
 * open ones have ended. Migrations started meanwhile wait for the next runner.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { VmSteps } from '../../activities/host-activities.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';

const pollEveryMs = 250;
/** A switchover takes milliseconds; one whose peer is unreachable is abandoned after this. */
const switchoverMsMax = 5_000;

/** Waits for switchovers in progress, because their VMs are paused. */
export async function untilSwitchedOver(
  isSwitchingOver: () => boolean, waitMsMax = switchoverMsMax,
): Promise<void> {
  const untilMs = performance.now() + waitMsMax;
  while (isSwitchingOver() && performance.now() < untilMs) await sleep(20);
}

/** The runner's open migrations. */
interface OpenMigrations {
  readonly openMoveCount: number;
  isMoving(vm: VmName): boolean;
}

export class Finish {
  readonly #moves: OpenMigrations;
  readonly #over = Promise.withResolvers<void>();
  #timer: NodeJS.Timeout | null = null;

  constructor(moves: OpenMigrations) {
    this.#moves = moves;
  }

  get isAsked(): boolean {
    return this.#timer !== null;
  }
  /** Resolves once `ask` was called and no migration is open. */
  get over(): Promise<void> {
    return this.#over.promise;
  }

  ask(): void {
    this.#timer ??= setInterval(() => {
      if (this.#moves.openMoveCount > 0) return;
      if (this.#timer !== null) clearInterval(this.#timer);
      this.#over.resolve();
    }, pollEveryMs);
  }

  /** Makes the first step of a new migration fail with runner/finishing, so Temporal retries it. */
  guard(operations: VmSteps): VmSteps {
    const unlessFinishing = <Input extends { readonly vm: VmName }, Rest extends unknown[], Answer>(
      step: (input: Input, ...rest: Rest) => Promise<Answer>,
    ) => async (input: Input, ...rest: Rest): Promise<Answer> => {
      if (this.isAsked && !this.#moves.isMoving(input.vm)) {
        throw new CodedError('runner/finishing', `${input.vm} waits for the next runner`);
      }
      return step(input, ...rest);
    };
    return {
      ...operations,
      inspectVm: unlessFinishing(operations.inspectVm),
      checkTarget: unlessFinishing(operations.checkTarget),
      inspectStoppedVm: unlessFinishing(operations.inspectStoppedVm),
      checkStoppedVm: unlessFinishing(operations.checkStoppedVm),
    };
  }
}
