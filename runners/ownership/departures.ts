/**
 * What a ledger's entry says of a VM that leaves its site, or may: pure. The site may let another
 * one have the VM only after that (runners/site/permits.ts).
 */
import { createHash } from 'node:crypto';
import type { SiteTenure, TransferRecord, VmEntry } from '../../contracts/ownership.ts';
import type { SiteSwitchover } from '../../contracts/sites/ownership.ts';
import { isElsewhere, isLeaving } from './decision.ts';
import { canonicalJson } from './signing.ts';

/** What both sites have to name: of the record that their hosts agree on. */
export const transferDigest = ({ signature: _, ...record }: TransferRecord): string =>
  createHash('sha256').update(canonicalJson(record)).digest('hex');

/** Its host has stopped it, complete, for that site; null while it has not. */
export function switchoverOf(entry: VmEntry): SiteSwitchover | null {
  const { site, far, quiesced } = entry;
  return isLeaving(entry) && site !== undefined && far !== undefined && quiesced !== null
    ? { ...site, target: far.site, digest: transferDigest(quiesced) } : null;
}

/** No host may run it here under that tenure, nor will one. */
export const isLetGo = (entry: VmEntry, { vm, epoch }: SiteTenure): boolean =>
  isElsewhere(entry) && entry.site?.vm === vm && entry.site.epoch === epoch;

/** Its hosts' leases end with the site's, and the ledger has allowed this naming. */
export const mayName = (
  { site, naming = 0 }: VmEntry, asked: { readonly epoch: number; readonly naming: number },
): boolean => site?.epoch === asked.epoch && naming > asked.naming;
