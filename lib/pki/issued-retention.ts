/** Bounds the authority's folder `issued`, which every request reads. */
import { rm } from 'node:fs/promises';
import { identityUri } from '../../contracts/identity.ts';
import { issuedPath, type IssuedCertificate } from './certificates.ts';
import { isLogin } from './logins.ts';
import { expiredKeptMs, type RevocationList } from './revocation.ts';

/**
 * Removes the certificates that expired 30 days ago, from `issued` as `listCertificates` gave it.
 * The newest of each identity stays, because it keeps a host's name taken. So does a revoked one,
 * until the list has dropped it. The caller holds the authority's lock.
 */
export async function removeExpired({ dir, issued, revoked, nowMs }: {
  readonly dir: string; readonly issued: readonly IssuedCertificate[];
  readonly revoked: Pick<RevocationList, 'isRevoked'>; readonly nowMs: number;
}): Promise<void> {
  const newest = new Map(issued.map((one) => [identityUri(one.identity), one]));
  for (const one of issued) {
    const isNeeded = nowMs <= one.notAfterMs + expiredKeptMs || revoked.isRevoked(one.serial)
      || (!isLogin(one.identity) && newest.get(identityUri(one.identity)) === one);
    if (!isNeeded) await rm(issuedPath(dir, one), { force: true });
  }
}
