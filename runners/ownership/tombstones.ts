/** Which tombstones of deleted VMs the ledger may forget (docs/models/VmNames.tla). */
import { siteEpochOf } from '../../contracts/epoch.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { VmEntry } from '../../contracts/ownership.ts';

/** Hosts take a tombstone as the evidence that a user has deleted a VM, so both must be passed. */
export const tombstoneRetention = { countMin: 30_000, ageMsMin: 30 * 86_400_000 } as const;

/** The one epoch that stands in for all forgotten ones cannot have a site part. */
const isForgettable = ({ phase, epoch, site, knownAs }: VmEntry): boolean =>
  phase === 'absent' && siteEpochOf(epoch) === 0 && site === undefined && knownAs === undefined;

export class Tombstones {
  /** In the order of their deletion. */
  readonly #entries = new Map<VmName, VmEntry>();

  /** Takes an entry that has changed. */
  note(entry: VmEntry): void {
    this.#entries.delete(entry.vm);
    if (isForgettable(entry)) this.#entries.set(entry.vm, entry);
  }

  /** The oldest tombstone, if it need not be kept any longer. */
  expired(nowMs: number): VmEntry | undefined {
    if (this.#entries.size <= tombstoneRetention.countMin) return undefined;
    const [oldest] = this.#entries.values();
    return nowMs - oldest!.changedAtMs > tombstoneRetention.ageMsMin ? oldest : undefined;
  }

  remove(vm: VmName): void {
    this.#entries.delete(vm);
  }
}

/** A tombstone keeps neither the guest's secrets nor the history of its edits. */
export const tombstoneFields = ({ spec }: VmEntry): Partial<VmEntry> => ({
  phase: 'absent', owner: null, specVersions: undefined,
  spec: spec.boot.kind === 'disk' ? { ...spec, boot: { ...spec.boot, cloudInitUserData: null } }
    : spec,
});
