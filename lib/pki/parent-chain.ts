/**
 * The certificates by which a user's own authority vouches for a root. They follow each certificate
 * in its file, for browsers and programs that trust that authority. The cluster itself trusts only
 * its root, so nothing else that the user's authority signs gets in.
 */
import type { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { publicFileMode, writeFileAtomically } from '../atomic-file.ts';
import { certificatesIn, fingerprintOf, newestOf, pemOf, readRoots } from './roots.ts';

export const chainNameOf = (root: X509Certificate): string =>
  `ca-chain-${fingerprintOf(root).slice(0, 16)}.pem`;

export function readChain(dir: string, root: X509Certificate): X509Certificate[] {
  const path = join(dir, chainNameOf(root));
  return existsSync(path) ? certificatesIn(readFileSync(path, 'utf8')) : [];
}

export const chainEndMs = (chain: readonly X509Certificate[]): number =>
  Math.min(...chain.map(({ validTo }) => Date.parse(validTo)));

/** What follows a certificate that is issued now. An expired chain would only mislead clients. */
export function currentChainPem(dir: string, nowMs: number): string {
  const chain = readChain(dir, readRoots(join(dir, 'ca.pem'))[0]);
  return chainEndMs(chain) < nowMs ? '' : pemOf(chain);
}

/** What authorities share, so that each has it before the root begins to sign. */
export const newestChainPem = (dir: string): string =>
  pemOf(readChain(dir, newestOf(readRoots(join(dir, 'ca.pem')))));

/** A total order, so that all authorities settle on the newest and most complete chain. */
export function isBetterChain(pem: string, thanPem: string): boolean {
  const rankOf = (chain: readonly X509Certificate[]): string =>
    chain.map(({ validFrom }) => new Date(validFrom).toISOString()).join() + ` ${pemOf(chain)}`;
  return rankOf(certificatesIn(pem)) > rankOf(certificatesIn(thanPem));
}

export const storeChain = (
  dir: string, root: X509Certificate, chain: readonly X509Certificate[],
): Promise<void> => writeFileAtomically(
  { path: join(dir, chainNameOf(root)), data: pemOf(chain), mode: publicFileMode });
