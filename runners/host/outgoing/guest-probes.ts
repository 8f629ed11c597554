/**
 * Probes the write rate of guests that are not migrating. A probe and a session would clear each
 * other's dirty marks, so both start under the VM's mutex, no probe starts beside a session, and a
 * migration ends the probe.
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
   * Starts or joins the VM's probe. `begin` runs under the VM's mutex and throws if a session
   * exists. Failures: those of `begin`, migration/open if a migration ended it, engine/*.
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
      throw isEnded ? new CodedError('migration/open', `a migration of ${vm} began`, error) : error;
    } finally {
      if (this.#open.get(vm) === gauge) this.#open.delete(vm);
    }
  }

  /** Under the VM's mutex: resolves when no probe tracks the VM's writes. */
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
