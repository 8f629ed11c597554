/**
 * Reconciles VMs one after another, so that a host that has just booted is not overloaded. A slow
 * one, for example of a site without a lease, continues in the background.
 */
import type { Logger } from 'pino';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmName } from '../../../contracts/identity.ts';

/** Longer than a VMM takes to begin. */
const timeoutMsDefault = 10_000;

export interface VmReconcilerOptions {
  readonly log: Pick<Logger, 'error'>;
  readonly timeoutMs?: number;
}

export class VmReconciler {
  readonly #options: VmReconcilerOptions;
  /** VMs whose last reconciliation is still running. */
  readonly #open = new Set<VmName>();

  constructor(options: VmReconcilerOptions) {
    this.#options = options;
  }

  /** Skips VMs that are still being reconciled. One VM's failure does not block the others. */
  async take<T extends { readonly vm: VmName }>(
    vms: readonly T[], look: (one: T) => Promise<void>,
  ): Promise<void> {
    const { log, timeoutMs = timeoutMsDefault } = this.#options;
    for (const one of vms) {
      const { vm } = one;
      if (this.#open.has(vm)) continue;
      this.#open.add(vm);
      const ended = look(one).catch((error: unknown) => {
        // It has left this host since it was listed, as after a migration.
        if (error instanceof CodedError && error.code === 'vm/unknown') return;
        log.error({ vm, error: String(error) }, 'reconciling a VM failed');
      }).finally(() => this.#open.delete(vm));
      const timeout = Promise.withResolvers<void>();
      const timer = setTimeout(timeout.resolve, timeoutMs);
      await Promise.race([ended, timeout.promise]);
      clearTimeout(timer);
    }
  }
}
