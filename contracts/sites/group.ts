/** A site's view of the site group and its rating of each member, for operators. */
import type { SiteName } from '../identity.ts';

export interface SiteMemberView {
  readonly name: SiteName;
  readonly hasVote: boolean;
  /** The group holds proof that it is Byzantine; all sites agree on this. */
  readonly isLiar: boolean;
  /** This site's own opinion; no vote depends on it. */
  readonly standing: 'trusted' | 'suspect' | 'quarantined';
  /** From 0 to 1, of which recent seconds count most. */
  readonly score: number;
  /** Names of the offences observed since this replica started. */
  readonly offences: readonly string[];
}

export interface SiteGroupView {
  readonly version: 1;
  readonly self: SiteName;
  /** The site that currently orders events. */
  readonly primary: SiteName;
  /** The last event of the group's order that this site has executed. */
  readonly sequence: number;
  /** A change of voters is decided and takes effect soon. */
  readonly isChanging: boolean;
  /** In the group's order. */
  readonly members: readonly SiteMemberView[];
}
