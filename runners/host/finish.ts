/**
 * The end of a runner that another version is to follow: it takes no new moves from when it is
 * asked, and ends when those that it has are over. What begins meanwhile waits for the next runner.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { HostOperations } from '../../activities/host-operations.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';

const pollEveryMs = 250;
/** A hand-over takes milliseconds; one whose other side is away is left as it is after so long. */
const switchoverMsMax = 5_000;

/** Waits for hand-overs that are under way, while which a VM stands. */
export async function untilSwitchedOver(
  isHandingOver: () => boolean, waitMsMax = switchoverMsMax,
): Promise<void> {
  const untilMs = performance.now() + waitMsMax;
  while (isHandingOver() && performance.now() < untilMs) await sleep(20);
}

/** What the runner has under way. */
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
  /** Resolves once it was asked for and no move is open. */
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

  /** The first step of a move at either end fails with runner/finishing, and is tried again. */
  guard(operations: HostOperations): HostOperations {
    const unlessFinishing = <Input extends { readonly vm: VmName }, Rest extends unknown[], Answer>(
      step: (input: Input, ...rest: Rest) => Promise<Answer>,
    ) => async (input: Input, ...rest: Rest): Promise<Answer> => {
      if (this.isAsked && !this.#moves.isMoving(input.vm)) {
        throw new CodedError('runner/finishing', `${input.vm} waits for the next one`);
      }
      return step(input, ...rest);
    };
    return {
      ...operations,
      inspectVm: unlessFinishing(operations.inspectVm),
      checkTarget: unlessFinishing(operations.checkTarget),
    };
  }
}
