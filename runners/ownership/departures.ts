/**
 * Pure predicates on the entry of a VM that leaves its site. The site may release the VM to another
 * only when they hold (runners/site/permits.ts).
 */
import { createHash } from 'node:crypto';
import type { SiteTenure, TransferRecord, VmEntry } from '../../contracts/ownership.ts';
import type { SiteSwitchover } from '../../contracts/sites/ownership.ts';
import { isElsewhere, isLeaving } from './decision.ts';
import { canonicalJson } from './signing.ts';

/** Digest of the transfer record that both sites must name. */
export const transferDigest = ({ signature: _, ...record }: TransferRecord): string =>
  createHash('sha256').update(canonicalJson(record)).digest('hex');

/** Returns the switchover once the source has paused the VM for another site; otherwise null. */
export function switchoverOf(entry: VmEntry): SiteSwitchover | null {
  const { site, far, quiesced } = entry;
  return isLeaving(entry) && site !== undefined && far !== undefined && quiesced !== null
    ? { ...site, target: far.site, digest: transferDigest(quiesced) } : null;
}

/** True when no local host can run the VM under that tenure, now or later. */
export const isLetGo = (entry: VmEntry, { vm, epoch }: SiteTenure): boolean =>
  isElsewhere(entry) && entry.site?.vm === vm && entry.site.epoch === epoch;

/** True when the VM's leases end with the site's and the ledger has allowed this naming. */
export const mayName = (
  { site, naming = 0 }: VmEntry, asked: { readonly epoch: number; readonly naming: number },
): boolean => site?.epoch === asked.epoch && naming > asked.naming;
