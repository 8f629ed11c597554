/** The target of a migration to another site, which has its own ledger and Temporal. */
import type { SiteName } from '../identity.ts';

export interface RemoteTarget {
  readonly site: SiteName;
  /** Where its runner listens for those of other hosts: `peer` in its configuration. */
  readonly address: string;
  readonly port: number;
}
