/**
 * Serves the long polls of edge hosts. A poll returns the host's VMs as soon as one of them or
 * its own entry changes, and otherwise nothing after a few seconds. Its cost does not grow
 * with the fleet.
 */
import { edgeTiming } from '../../contracts/edge/host.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { HostPoll, VmEntry } from '../../contracts/ownership.ts';
import type { LedgerState, LogLine } from '../ownership/state.ts';

interface PolledHost {
  /** Log position of the last change for this host, or of the ledger's start. */
  index: number;
  readonly entries: Map<VmName, VmEntry>;
  readonly waiting: Set<() => void>;
}

export class HostPolls {
  readonly #hosts = new Map<string, PolledHost>();
  readonly #owners = new Map<VmName, PolledHost>();
  readonly #firstIndex: number;

  constructor(state: LedgerState) {
    this.#firstIndex = state.index;
    for (const { entry } of state.vms.values()) this.#take(entry, state.index);
  }

  /** Takes a line that has become durable. */
  note({ index, event, change }: LogLine): void {
    if (change.vm !== null) this.#take(change.vm.entry, index);
    if (change.host !== null && event.kind !== 'report-host') {
      wake(this.#host(change.host.facts.name), index);
    }
  }

  /** Null if nothing has changed since the answer whose index was `after`. */
  async poll(name: string, after: number | null): Promise<HostPoll | null> {
    const host = this.#host(name);
    if (host.index === after) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const timer = setTimeout(resolve, edgeTiming.pollHoldMs).unref();
      host.waiting.add(resolve);
      await promise;
      host.waiting.delete(resolve);
      clearTimeout(timer);
    }
    return host.index === after ? null : { index: host.index, entries: [...host.entries.values()] };
  }

  #take(entry: VmEntry, index: number): void {
    const before = this.#owners.get(entry.vm);
    this.#owners.delete(entry.vm);
    if (before?.entries.delete(entry.vm) === true) wake(before, index);
    if (entry.owner === null) return;
    const host = this.#host(entry.owner);
    this.#owners.set(entry.vm, host);
    host.entries.set(entry.vm, entry);
    wake(host, index);
  }

  #host(name: string): PolledHost {
    const host = this.#hosts.get(name)
      ?? { index: this.#firstIndex, entries: new Map(), waiting: new Set() };
    this.#hosts.set(name, host);
    return host;
  }
}

function wake(host: PolledHost, index: number): void {
  host.index = index;
  for (const resolve of host.waiting) resolve();
}
