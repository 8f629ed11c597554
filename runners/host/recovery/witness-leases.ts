/**
 * Witness fencing. A host that finds its branch unsealed knows that any seal is younger than its
 * request, and a recovery waits out a lease after its seal. So the VM may run for one lease from
 * when the request was sent. The lease keeper grants no more than that.
 */
import type { Logger } from 'pino';
import type { VmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { Protection } from '../../../contracts/recovery/protection.ts';
import { recoveryTiming } from '../../../contracts/recovery/recovery.ts';

const askEveryMs = 5_000;

export interface WitnessOptions {
  /** Reads the head of a branch. Throws if the store does not answer. */
  readonly isSealed: (vm: VmName, history: Protection) => Promise<boolean>;
  readonly boottimeMs: () => Promise<number>;
  readonly log: Pick<Logger, 'warn'>;
}

interface Lease {
  readonly branch: string;
  endsAtMs: number;
  askedAtMs: number;
  asking: Promise<void> | null;
}

export class WitnessLeases {
  readonly #options: WitnessOptions;
  readonly #leases = new Map<VmName, Lease>();

  constructor(options: WitnessOptions) {
    this.#options = options;
  }

  /**
   * When the VM must pause, on the clock of leases. It renews in the background, and waits for the
   * store only if the lease has expired.
   */
  async endsAtMs({ vm, protection }: Pick<VmEntry, 'vm' | 'protection'>): Promise<number> {
    if (protection?.fencing !== 'witness') return Infinity;
    const nowMs = await this.#options.boottimeMs();
    const known = this.#leases.get(vm);
    const lease = known?.branch === protection.branch ? known
      : { branch: protection.branch, endsAtMs: 0, askedAtMs: -Infinity, asking: null };
    this.#leases.set(vm, lease);
    if (lease.asking === null && nowMs >= lease.askedAtMs + askEveryMs) {
      lease.askedAtMs = nowMs;
      lease.asking = this.#options.isSealed(vm, protection).then((isSealed) => {
        if (!isSealed) lease.endsAtMs = nowMs + recoveryTiming.witnessLeaseMs;
      }, (error: unknown) => {
        this.#options.log.warn({ vm, error: String(error) }, 'the witness lease was not renewed');
      }).finally(() => { lease.asking = null; });
    }
    if (lease.endsAtMs <= nowMs) await lease.asking;
    return lease.endsAtMs;
  }

  forget(vm: VmName): void {
    this.#leases.delete(vm);
  }
}
