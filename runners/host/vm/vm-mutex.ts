/** Serializes the steps of each VM: a timed-out attempt may still run when its retry arrives. */
import type { VmName } from '../../../contracts/identity.ts';

export class VmMutex<Key = VmName> {
  readonly #last = new Map<Key, Promise<unknown>>();

  /** Whether a step of `vm` is running or waiting. */
  isBusy(vm: Key): boolean { return this.#last.has(vm); }

  /** Runs `step` after every earlier step about `vm` has ended, however it ended. */
  async take<T>(vm: Key, step: () => Promise<T>): Promise<T> {
    const before = this.#last.get(vm) ?? Promise.resolve();
    const turn = before.then(step, step);
    const settled = turn.catch(() => undefined);
    this.#last.set(vm, settled);
    try {
      return await turn;
    } finally {
      if (this.#last.get(vm) === settled) this.#last.delete(vm);
    }
  }
}
