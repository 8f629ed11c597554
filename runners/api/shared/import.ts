/**
 * Moves the records of a state directory into the ledger. Each goes in one step with a marker that
 * is never removed, so neither a second attempt nor another copy of the file brings back a record
 * that was deleted since.
 */
import { hash } from 'node:crypto';
import { join } from 'node:path';
import type { Logger } from 'pino';
import { hasCode } from '../../../client/failure-of-error.ts';
import { readRecord, writeRecord, writeRecords } from '../../../client/ledger/records.ts';
import type { RecordLedger } from '../../../client/ledger/records.ts';
import type { RecordKind } from '../../../contracts/api/records.ts';
import { canonicalJson } from '../../../lib/canonical-json.ts';
import { StateFile } from '../state-file.ts';

interface Import {
  readonly of: RecordKind;
  readonly stateDir: string;
  readonly stem: string;
  readonly source: string;
  /** Read for each record, because one can be revoked during the import. */
  readonly records: () => ReadonlyMap<string, unknown>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

const marker = (name: string) => ({ of: 'import', name, value: true, ifVersion: 0 }) as const;

/** Returns why the ledger does not take the record, or null. */
async function importOne(
  ledger: RecordLedger, of: RecordKind, name: string, value: unknown,
): Promise<string | null> {
  const mark = marker(`${of}/${hash('sha256', name).slice(0, 32)}`);
  try {
    if ((await writeRecords(ledger, [mark, { of, name, value, ifVersion: 0 }])).length === 2) {
      return null;
    }
  } catch (error) {
    if (!hasCode(error, 'input/invalid')) throw error;
    return (error as Error).message;
  }
  const other = await readRecord(ledger, of, name);
  return other === undefined || canonicalJson(other.value) === canonicalJson(value) ? null
    : 'the ledger has another one of that name';
}

/** Returns false if this directory's records were imported before. */
export async function importOnce(
  ledger: RecordLedger, { of, stateDir, stem, source, records, log }: Import,
): Promise<boolean> {
  const done = marker(`${of}/from/${source}`);
  if (await readRecord(ledger, done.of, done.name) !== undefined) return false;
  const names = [...records().keys()];
  if (names.length > 0) log.info({ count: names.length }, `importing ${stem}.json into the ledger`);
  for (const name of names) {
    const value = records().get(name);
    const problem = value === undefined ? null : await importOne(ledger, of, name, value);
    if (problem === null) continue;
    const path = join(stateDir, `${stem}.not-imported.json`);
    await new StateFile(path).update((left) => left.set(name, value));
    log.warn({ name, path }, `a ${of} was not imported: ${problem}`);
  }
  await writeRecord(ledger, done);
  return true;
}
