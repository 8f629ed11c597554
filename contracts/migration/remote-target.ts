/** The target of a live move to another site, which has a ledger and a Temporal of its own. */
import type { SiteName } from '../identity.ts';

export interface RemoteTarget {
  readonly site: SiteName;
  /** Where its runner listens for those of other hosts: `peer` in its configuration. */
  readonly address: string;
  readonly port: number;
}
