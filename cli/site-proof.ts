/** What an answer of the group of sites says of a VM, for `owner` and `site check`. */
import type { SiteOutcome, SiteVerdict } from '../contracts/sites/ownership.ts';

export interface SiteProof {
  /** As sites speak of it. */
  readonly siteVm: string;
  /** The site that has it; null for one that is deleted, or was never there. */
  readonly site: string | null;
  readonly siteEpoch: number;
  /** Place in the one order of all events: what came later it does not know. */
  readonly sequence: number;
  readonly signerCount: number;
}

/** Null for a VM that the group has never heard of; throws for what is no answer about a VM. */
export function siteProof(
  { sequence, signatures, result }: Pick<SiteOutcome, 'sequence' | 'result'>
    & { readonly signatures: readonly unknown[] },
): SiteProof | null {
  const { entry } = JSON.parse(result) as SiteVerdict;
  if (entry === null) return null;
  const { vm, epoch, owner, phase } = entry;
  return {
    siteVm: vm, site: phase === 'owned' ? owner : null, siteEpoch: epoch, sequence,
    signerCount: signatures.length,
  };
}

export function siteProofLine(proof: SiteProof | null): string {
  if (proof === null) return 'the group of sites has never heard of it';
  const { siteVm, site, siteEpoch, sequence, signerCount } = proof;
  return `${siteVm} is at ${site === null ? 'no site' : `site ${site}`}, site epoch ${siteEpoch}, `
    + `as of event ${sequence} of the group; ${signerCount} sites have signed that`;
}
