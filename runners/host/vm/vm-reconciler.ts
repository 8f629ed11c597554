/**
 * Looks after VMs one after the other, so that a host which has just come up is not overrun. One
 * that takes long, because its site has no lease say, goes on beside the others.
 */
import type { Logger } from 'pino';
import type { VmName } from '../../../contracts/identity.ts';

/** Longer than a VMM takes to begin. */
const timeoutMsDefault = 10_000;

export interface VmReconcilerOptions {
  readonly log: Pick<Logger, 'error'>;
  readonly patienceMs?: number;
}

export class VmReconciler {
  readonly #options: VmReconcilerOptions;
  /** VMs whose last look has not ended. */
  readonly #open = new Set<VmName>();

  constructor(options: VmReconcilerOptions) {
    this.#options = options;
  }

  /** A VM whose last look has not ended is left out; one look that fails keeps no other back. */
  async take<T extends { readonly vm: VmName }>(
    vms: readonly T[], look: (one: T) => Promise<void>,
  ): Promise<void> {
    const { log, patienceMs = timeoutMsDefault } = this.#options;
    for (const one of vms) {
      const { vm } = one;
      if (this.#open.has(vm)) continue;
      this.#open.add(vm);
      const ended = look(one).catch((error: unknown) => {
        log.error({ vm, error: String(error) }, 'looking after a VM failed');
      }).finally(() => this.#open.delete(vm));
      const patience = Promise.withResolvers<void>();
      const timer = setTimeout(patience.resolve, patienceMs);
      await Promise.race([ended, patience.promise]);
      clearTimeout(timer);
    }
  }
}
