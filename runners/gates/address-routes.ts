/**
 * Host routes (/32) to the VMs of a routed segment, in a kernel table of their own, for as long as
 * their cards pass the NIC gate. A routing daemon tells the network
 * (docs/operations/networking.md). A route only draws traffic: what a VM may send or receive stays
 * the gate's.
 */
import type { Logger } from 'pino';
import { runProgram } from '../hypervisor/run-program.ts';

/** A card as its VM's spec has it. */
export interface RoutedNic {
  /** In CIDR form. */
  readonly address: string;
  readonly segment: string;
}

export interface AddressRoutesOptions {
  readonly segment: string;
  readonly bridge: string;
  readonly table: number;
  readonly log: Logger;
  /** Runs `ip` with these words. */
  readonly ip?: (words: readonly string[]) => Promise<unknown>;
}

const runIp = (words: readonly string[]): Promise<string> =>
  runProgram(['ip', ...words], { failure: 'engine/failed', timeoutMs: 5_000 });

/** Cards of other segments are left alone. Nothing fails: a VM runs without its route, too. */
export class AddressRoutes {
  readonly #options: AddressRoutesOptions;
  /** Addresses that have a route, each with the end of its lease. */
  readonly #routed = new Map<string, NodeJS.Timeout | undefined>();
  /** One change after the other: a withdrawal that was overtaken would leave the route for good. */
  #changed: Promise<unknown> = Promise.resolve();

  constructor(options: AddressRoutesOptions) {
    this.#options = options;
  }

  /** For `leaseMs` from now on, or until `withdraw`. */
  async announce(nic: RoutedNic, { leaseMs }: { readonly leaseMs?: number }): Promise<void> {
    if (nic.segment !== this.#options.segment) return;
    const isNew = !this.#forget(nic);
    this.#routed.set(nic.address, leaseMs === undefined
      ? undefined : setTimeout(() => void this.withdraw(nic), leaseMs).unref());
    if (isNew) await this.#change('replace', nic);
  }

  /** Also one that a runner before this one has announced. */
  async withdraw(nic: RoutedNic): Promise<void> {
    if (nic.segment !== this.#options.segment) return;
    this.#forget(nic);
    await this.#change('delete', nic);
  }

  #forget({ address }: RoutedNic): boolean {
    clearTimeout(this.#routed.get(address));
    return this.#routed.delete(address);
  }

  async #change(how: 'replace' | 'delete', nic: RoutedNic): Promise<void> {
    const { bridge, table, log, ip = runIp } = this.#options;
    const route = [nic.address.replace(/\d+$/, '32'), 'dev', bridge, 'table', String(table)];
    this.#changed = this.#changed.then(() => ip(['route', how, ...route])).catch((error) => {
      const wasNone = /No such process|table does not exist/.test(String(error));
      if (how === 'delete' && wasNone) return;
      log.error({ address: nic.address, error: String(error) }, 'the route of a VM is not right');
      // The next announcement tries again.
      if (how === 'replace') this.#forget(nic);
    });
    await this.#changed;
  }
}
