/** What a request needs from the other authorities of a cluster with several control machines. */
import type { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { publicFileMode, writeFileAtomically } from '../atomic-file.ts';
import { describeCertificate, issuedPath, listCertificates, subjectOf } from './certificates.ts';

export interface AuthorityPeers {
  /** Files all their certificates. It may take the authority's lock. */
  catchUp(): Promise<void>;
  /** Files one, if they issued it. */
  learn(serial: string): Promise<void>;
  publish(certPem: string): Promise<void>;
  /** False if one of them is giving the name to another key that is not among `known`. */
  claimName(host: string, keyId: string, known: readonly string[]): Promise<boolean>;
}

/** Files a client's verified certificate if another authority issued it. */
export async function fileFromPeers(
  dir: string, peers: AuthorityPeers, shown: X509Certificate,
): Promise<void> {
  const data = shown.toString();
  const issued = describeCertificate(data);
  const path = issuedPath(dir, issued);
  if (existsSync(path)) return;
  // A renewal works without the ledger, so its authority may have been lost before it told anyone.
  const isRenewal = (await listCertificates(dir)).some(({ keyId, identity }) =>
    keyId === issued.keyId && subjectOf(identity) === subjectOf(issued.identity));
  if (isRenewal) await writeFileAtomically({ path, data, mode: publicFileMode });
  else await peers.learn(issued.serial);
}
