/** Reads what the placement of some VMs depends on, and no other VM. */
import type { HostView, Ledger, VmEntry } from '../contracts/ownership.ts';
import { peerKeys, type RuledSpec, type VmKey } from '../contracts/vm-index/query.ts';

export type FleetLedger = Pick<Ledger, 'listHosts' | 'listVms'>;

/** The input of `placementHosts`. */
export interface Fleet {
  readonly hosts: readonly HostView[];
  /** At least the VMs that were asked for and their peers. */
  readonly entries: readonly VmEntry[];
}

/** `more` adds the VMs with those keys. */
export async function readFleet(
  ledger: FleetLedger, specs: readonly RuledSpec[], more: readonly VmKey[] = [],
): Promise<Fleet> {
  const hosts = await ledger.listHosts({ withLoad: true });
  // An older ledger reports no loads, so they are summed up from all entries.
  const hasLoads = hosts.every(({ load }) => load !== undefined);
  const keys = [...specs.flatMap(peerKeys), ...more];
  return { hosts, entries: await ledger.listVms(hasLoads ? { keys } : {}) };
}

/** For placing the VMs that have these keys. */
export async function readFleetAround(ledger: FleetLedger, keys: readonly VmKey[]): Promise<Fleet> {
  return readFleet(ledger, (await ledger.listVms({ keys })).map(({ spec }) => spec), keys);
}
