/** When the authority's own certificates end. Only an operator can replace those. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TlsMaterial } from './certificates.ts';
import { chainEndMs, readChain } from './parent-chain.ts';
import { certificatesIn, readRoots } from './roots.ts';

export interface AuthorityExpiry {
  /** `intermediate` is the chain from the user's own authority. */
  readonly certificate: 'root' | 'intermediate';
  readonly notAfterMs: number;
}

/** Holders drop a chain that has ended, so only the authority's directory still shows that one. */
export function readAuthorityExpiries(
  { certPath, caPath }: Pick<TlsMaterial, 'certPath' | 'caPath'>, dir?: string,
): AuthorityExpiry[] {
  const isHere = dir !== undefined && existsSync(join(dir, 'ca.pem'));
  const [root] = readRoots(isHere ? join(dir, 'ca.pem') : caPath);
  const chain =
    isHere ? readChain(dir, root) : certificatesIn(readFileSync(certPath, 'utf8')).slice(1);
  const ofRoot = { certificate: 'root', notAfterMs: Date.parse(root.validTo) } as const;
  return chain.length === 0 ? [ofRoot]
    : [ofRoot, { certificate: 'intermediate', notAfterMs: chainEndMs(chain) }];
}
