/**
 * Watches how guests write while nobody moves them. A gauge and a session of one VM would take each
 * other's marks: both begin in the VM's turn, none beside a session, and a move ends the gauge.
 */
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { GuestGauge, GuestReading } from '../../data-plane/probes.ts';
import type { VmMutex } from '../vm/vm-mutex.ts';

export class GuestProbes {
  readonly #turns: VmMutex;
  readonly #open = new Map<VmName, GuestGauge>();

  constructor(turns: VmMutex) {
    this.#turns = turns;
  }

  /**
   * Joins what is under way for that VM. `begin` is called in the VM's turn and refuses where a
   * session has it. Failures: those of `begin`, migration/open when a move ended it, engine/*.
   */
  async watch(vm: VmName, begin: () => Promise<GuestGauge>): Promise<GuestReading> {
    const gauge = await this.#turns.take(vm, async () => {
      const begun = this.#open.get(vm) ?? await begin();
      this.#open.set(vm, begun);
      return begun;
    });
    try {
      return await gauge.reading;
    } catch (error) {
      const isEnded = error instanceof CodedError && error.code === 'migration/cancelled';
      throw isEnded ? new CodedError('migration/open', `a move of ${vm} has begun`, error) : error;
    } finally {
      if (this.#open.get(vm) === gauge) this.#open.delete(vm);
    }
  }

  /** In the VM's turn: when it resolves nothing here tracks the VM's writes. */
  async end(vm: VmName): Promise<void> {
    const gauge = this.#open.get(vm);
    if (gauge === undefined) return;
    this.#open.delete(vm);
    gauge.end();
    await gauge.reading.catch(() => null);
  }

  async endAll(): Promise<void> {
    await Promise.all([...this.#open.keys()].map((vm) => this.end(vm)));
  }
}
