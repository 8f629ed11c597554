/** What a site knows of the group of sites, and what it thinks of the others, for its operators. */
import type { SiteName } from '../identity.ts';

export interface SiteMemberView {
  readonly name: SiteName;
  readonly hasVote: boolean;
  /** The group has seen the proof that it lies: every site says the same. */
  readonly isLiar: boolean;
  /** This site's own opinion; no vote depends on it. */
  readonly standing: 'trusted' | 'suspect' | 'quarantined';
  /** From 0 to 1, of which recent seconds count most. */
  readonly score: number;
  /** What it was found to do since this machine speaks for the site, by names of offences. */
  readonly offences: readonly string[];
}

export interface SiteGroupView {
  readonly version: 1;
  readonly self: SiteName;
  /** Who proposes the order of events now. */
  readonly primary: SiteName;
  /** The last event of the group's order that this site has executed. */
  readonly sequence: number;
  /** Other voters are decided, and begin soon. */
  readonly isChanging: boolean;
  /** In the group's order. */
  readonly members: readonly SiteMemberView[];
}
