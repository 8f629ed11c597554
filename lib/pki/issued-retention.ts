/** Bounds the authority's folder `issued`, which every request reads. */
import { rm } from 'node:fs/promises';
import { identityUri } from '../../contracts/identity.ts';
import { issuedPath, oldestFirst, type IssuedCertificate } from './certificates.ts';
import { isLogin } from './logins.ts';
import { expiredKeptMs, type RevocationList } from './revocation.ts';

interface Holdings {
  readonly issued: readonly IssuedCertificate[];
  readonly revoked: Pick<RevocationList, 'isRevoked'>;
  readonly nowMs: number;
}

/**
 * The serials to keep: all but those that expired 30 days ago. The newest of each identity stays,
 * because it keeps a host's name taken. So does a revoked one, until the list has dropped it.
 */
export function neededOf({ issued, revoked, nowMs }: Holdings): ReadonlySet<string> {
  const newest = new Map(
    issued.toSorted(oldestFirst).map((one) => [identityUri(one.identity), one]));
  const isNeeded = (one: IssuedCertificate): boolean => nowMs <= one.notAfterMs + expiredKeptMs
    || revoked.isRevoked(one.serial)
    || (!isLogin(one.identity) && newest.get(identityUri(one.identity)) === one);
  return new Set(issued.filter(isNeeded).map(({ serial }) => serial));
}

/** The caller holds the authority's lock. */
export async function removeExpired(holdings: Holdings & { readonly dir: string }): Promise<void> {
  const needed = neededOf(holdings);
  for (const one of holdings.issued) {
    if (!needed.has(one.serial)) await rm(issuedPath(holdings.dir, one), { force: true });
  }
}
