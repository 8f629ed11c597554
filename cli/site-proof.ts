/** The site group's signed statement about a VM, for `owner` and `site check`. */
import type { SiteOutcome, SiteVerdict } from '../contracts/sites/ownership.ts';

export interface SiteProof {
  /** The VM's cross-site name, SITE/VM. */
  readonly siteVm: string;
  /** The owning site; null if the VM is deleted or never existed. */
  readonly site: string | null;
  readonly siteEpoch: number;
  /** Position in the group's event order. Later events are not covered. */
  readonly sequence: number;
  readonly signerCount: number;
}

/** Returns null for a VM unknown to the group; throws if the statement is not about a VM. */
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
  if (proof === null) return 'the site group does not know this VM';
  const { siteVm, site, siteEpoch, sequence, signerCount } = proof;
  return `${siteVm} is at ${site === null ? 'no site' : `site ${site}`}, site epoch ${siteEpoch}, `
    + `as of event ${sequence} of the group; ${signerCount} sites have signed this`;
}
