/** What authorities with the same key agree on through the ledger: revocations and used tokens. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import { readAuthorityKey } from '../../lib/pki/authority-key.ts';
import { listCertificates, openAuthority } from '../../lib/pki/certificates.ts';
import { openRevocation, signRevocation } from '../../lib/pki/revocation-record.ts';
import type { RevocationRecord } from '../../lib/pki/revocation-record.ts';
import {
  entryRetention, extendRevocations, packRevocations, readRevocations,
} from '../../lib/pki/revocation.ts';
import { hasCode } from '../failure-of-error.ts';
import { readRecord, readRecords, writeRecord, type RecordLedger } from './records.ts';

export type AuthorityLedger =
  RecordLedger & Pick<LedgerKeeping, 'publishRevocations' | 'newerRevocations'>;

interface Parts {
  /** The authority's directory. */
  readonly dir: string;
  readonly ledger: AuthorityLedger;
  readonly nowMs: number;
}

const dayMs = 86_400_000;
/** A token is valid for a day at most. */
const usedTokenKeptMs = 2 * dayMs;
const attemptCountMax = 5;

/** A ledger that is too old or too full must not keep an operator from revoking. */
const ifNoRoom = (error: unknown): void => {
  if (!hasCode(error, 'ownership/outdated', 'input/invalid')) throw error;
};

/** Gives the ledger this authority's revocations, and returns those of all authorities. */
async function exchange({ dir, ledger, nowMs }: Parts): Promise<RevocationRecord[]> {
  const of = 'revocation';
  const [{ roots }, key] = [await openAuthority(dir), await readAuthorityKey(dir)];
  const retention = entryRetention(await listCertificates(dir));
  const stored = (await readRecords(ledger, { of }).catch(ifNoRoom))?.records ?? [];
  const versions = new Map(stored.map(({ name, version }) => [name, version]));
  const all = new Map(stored.flatMap((record) => openRevocation(record, roots) ?? [])
    .map((record) => [record.serial, record]));
  const write = (name: string, value: RevocationRecord | null) =>
    writeRecord(ledger, { of, name, value, ifVersion: versions.get(name) ?? 0 }).catch(ifNoRoom);
  for (const entry of (await readRevocations(dir)).entries) {
    const keptUntilMs = retention(entry);
    if (all.has(entry.serial) || keptUntilMs < nowMs) continue;
    const record = await signRevocation({ ...entry, keptUntilMs }, key);
    all.set(entry.serial, record);
    await write(entry.serial, record);
  }
  for (const { name } of stored) {
    if ((all.get(name)?.keptUntilMs ?? 0) < nowMs) await write(name, null);
  }
  return [...all.values()].filter(({ keptUntilMs }) => keptUntilMs >= nowMs);
}

/**
 * Publishes a list with the revocations of every authority. Returns false if the ledger had it.
 * Failures: ownership/unreachable, ownership/refused.
 */
export async function shareRevocations(parts: Parts): Promise<boolean> {
  const { dir, ledger, nowMs } = parts;
  for (let attempt = 1; ; attempt += 1) {
    const entries = await exchange(parts);
    // `cert publish` brings revocations that no record has.
    const published = await ledger.newerRevocations(0);
    await extendRevocations({ dir, entries, published, nowMs });
    const list = packRevocations(await readFile(join(dir, 'revoked.json'), 'utf8'));
    try {
      return await ledger.publishRevocations(list);
    } catch (error) {
      // Another authority has revoked a certificate meanwhile.
      if (!hasCode(error, 'ownership/refused') || attempt === attemptCountMax) throw error;
    }
  }
}

/** Records which key used a join token. Failures: link/refused, ownership/unreachable. */
export async function claimJoinToken(
  ledger: RecordLedger, { id: name, keyId }: { readonly id: string; readonly keyId: string },
): Promise<void> {
  const of = 'used-join-token';
  const usedBy = await writeRecord(ledger, { of, name, value: keyId, ifVersion: 0 }).then(
    async (version) => (version ? keyId : (await readRecord(ledger, of, name))?.value),
    (error: unknown) => {
      if (hasCode(error, 'ownership/outdated')) return keyId;
      throw error;
    });
  if (usedBy === keyId) return;
  throw new CodedError('link/refused',
    'join token unknown or used; create another with `novacron join-token`');
}

export async function dropExpiredClaims(
  ledger: RecordLedger, of: 'used-join-token' | 'host-name', nowMs: number,
): Promise<void> {
  for (const { name, version, changedAtMs } of (await readRecords(ledger, { of })).records) {
    if (changedAtMs + usedTokenKeptMs >= nowMs) continue;
    await writeRecord(ledger, { of, name, value: null, ifVersion: version });
  }
}
