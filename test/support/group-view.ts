/** What a site sees of a group in which all vote and are trusted, but for liars. */
import type { SiteName } from '../../contracts/identity.ts';
import type { SiteGroupView } from '../../contracts/sites/group.ts';

export const groupView = (
  self: SiteName, sites: readonly SiteName[], liars: readonly SiteName[] = [],
): SiteGroupView => ({
  version: 1, self, primary: sites[0]!, sequence: 1, isChanging: false,
  members: sites.map((name) => {
    const isLiar = liars.includes(name);
    return { name, hasVote: true, isLiar, standing: isLiar ? 'quarantined' : 'trusted',
      score: isLiar ? 0 : 1, offences: [] };
  }),
});
