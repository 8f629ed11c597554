/** An authority's part in acting as one with those of the other control machines. */
import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import {
  claimHostName, learnCertificate, publishCertificate, shareCertificates,
} from '../../../client/ledger/certificate-records.ts';
import { readRecords, type RecordLedger } from '../../../client/ledger/records.ts';
import type { AuthorityPeers } from '../../../lib/pki/authority-peers.ts';

/** A comparison reads every certificate, so a large cluster makes fewer of them. */
const pauseMsPerCertificate = 20;

export function peersThrough(
  ledger: RecordLedger, dir: string,
): AuthorityPeers & { keepUp(): Promise<void> } {
  const parts = () => ({ dir, ledger, nowMs: Date.now() });
  let shared = { state: '', nextAtMs: 0 };
  const catchUp = async (): Promise<void> => {
    // No record has an empty name, so this reads only the revision.
    const { revision } = await readRecords(ledger, { of: 'certificate', name: '' });
    const files = await Promise.all(['issued', 'revoked.json'].map((one) => stat(join(dir, one))));
    const state = [revision, ...files.map(({ mtimeMs }) => mtimeMs)].join(' ');
    if (state === shared.state) return;
    const count = await shareCertificates(parts());
    shared = { state, nextAtMs: performance.now() + count * pauseMsPerCertificate };
  };
  return {
    catchUp,
    keepUp: async () => {
      if (performance.now() >= shared.nextAtMs) await catchUp();
    },
    learn: (serial) => learnCertificate(parts(), serial),
    publish: (pem) => publishCertificate(ledger, pem),
    claimName: (...claim) => claimHostName(parts(), ...claim),
  };
}
