/** Ranks other sites for a VM: those that report room for it, by their reputation. */
import type { Alternative } from '../contracts/placement/advice.ts';
import type { SiteGroupView } from '../contracts/sites/group.ts';
import type { SiteEntry } from '../contracts/sites/ownership.ts';

/** A site's own ledger applies the VM's rules to its hosts before it reports `ready`. */
export function rankSites(
  { self, members }: SiteGroupView, entry: Pick<SiteEntry, 'standby'> | null,
): Alternative[] {
  return members.filter(({ name }) => name !== self).toSorted((a, b) => b.score - a.score)
    .map(({ name, isLiar, standing, score }): Alternative => {
      const state = entry?.standby?.find(({ site }) => site === name)?.is;
      const excludedBy = isLiar ? 'it is proven Byzantine'
        : standing === 'quarantined' ? 'it is quarantined for its reputation'
          : state === 'ready' ? null : `it reports ${state ?? 'nothing about this VM'}`;
      return { kind: 'site', name, score: excludedBy ? null : score, excludedBy, notes: [] };
    });
}
