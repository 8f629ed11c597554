/** The ledger's VMs by their keys (contracts/vm-index/query.ts), and the load of each host. */
import type { VmName } from '../../contracts/identity.ts';
import type { HostEntry, VmEntry } from '../../contracts/ownership.ts';
import { hostsOf, keysOf } from '../../contracts/vm-index/entry-keys.ts';
import { hostKey, type HostLoad, type VmKey } from '../../contracts/vm-index/query.ts';
import { loadOf } from '../../placement/fleet.ts';

export interface VmLookup {
  /** The entries with any of the keys, by name. */
  select(keys: readonly VmKey[]): VmEntry[];
  loadOf(host: HostEntry): HostLoad;
}

export class VmIndex implements VmLookup {
  readonly #base: VmLookup | undefined;
  readonly #entries = new Map<VmName, VmEntry>();
  readonly #byKey = new Map<VmKey, Set<VmName>>();
  readonly #loads = new Map<string, { readonly factsAtMs: number; readonly load: HostLoad }>();
  /** Hosts whose load is no longer that of the base. */
  readonly #changedHosts = new Set<string>();

  /** With a base, these entries replace its entries of the same names. */
  constructor(records: Iterable<{ readonly entry: VmEntry }>, base?: VmLookup) {
    this.#base = base;
    for (const { entry } of records) this.put(entry);
  }

  put(entry: VmEntry): void {
    const { vm } = entry;
    const old = this.#entries.get(vm) ?? this.#base?.select([`name:${vm}`])[0];
    for (const key of old === undefined ? [] : keysOf(old)) {
      const names = this.#byKey.get(key);
      if (names?.delete(vm) === true && names.size === 0) this.#byKey.delete(key);
    }
    for (const key of keysOf(entry)) {
      this.#byKey.set(key, (this.#byKey.get(key) ?? new Set()).add(vm));
    }
    // A tombstone only has to hide the entry of the base.
    if (entry.phase === 'absent' && this.#base === undefined) this.#entries.delete(vm);
    else this.#entries.set(vm, entry);
    for (const host of [...hostsOf(entry), ...(old === undefined ? [] : hostsOf(old))]) {
      this.#loads.delete(host);
      this.#changedHosts.add(host);
    }
  }

  select(keys: readonly VmKey[]): VmEntry[] {
    const names = new Set([...new Set(keys)].flatMap((key) => [...this.#byKey.get(key) ?? []]));
    const kept = this.#base?.select(keys).filter(({ vm }) => !this.#entries.has(vm)) ?? [];
    return [...kept, ...[...names].map((vm) => this.#entries.get(vm)!)]
      .sort((a, b) => (a.vm < b.vm ? -1 : 1));
  }

  loadOf(host: HostEntry): HostLoad {
    const { facts: { name }, changedAtMs: factsAtMs } = host;
    if (this.#base !== undefined && !this.#changedHosts.has(name)) return this.#base.loadOf(host);
    const known = this.#loads.get(name);
    if (known?.factsAtMs === factsAtMs) return known.load;
    const load = loadOf(host, this.select([hostKey(name)]));
    this.#loads.set(name, { factsAtMs, load });
    return load;
  }
}
