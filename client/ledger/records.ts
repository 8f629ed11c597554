/** Reads and changes the ledger's records. */
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import { rethrowOutdatedLedger } from '../../contracts/outdated-ledger.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import { recordLimits } from '../../contracts/api/records.ts';
import type {
  LedgerRecord, RecordEvent, RecordKind, RecordQuery, RecordSet,
} from '../../contracts/api/records.ts';

export type RecordLedger = Pick<Ledger, 'propose'> & Pick<LedgerKeeping, 'readRecords'>;
export type RecordWrite = Omit<RecordEvent, 'kind'>;

const feature = 'storing schedules, API tokens and templates';

/** Failures: ownership/outdated, ownership/role, ownership/unreachable. */
export const readRecords = <Value>(ledger: RecordLedger, query: RecordQuery) =>
  ledger.readRecords(query).catch((error: unknown) => {
    const isUnknown = error instanceof CodedError && error.code === 'ownership/outdated';
    throw isUnknown ? new CodedError(error.code, `it does not support ${feature}`, error) : error;
  }) as Promise<RecordSet<Value>>;

export const readRecord = async <Value>(
  ledger: RecordLedger, of: RecordKind, name: string,
): Promise<LedgerRecord<Value> | undefined> =>
  (await readRecords<Value>(ledger, { of, name })).records[0];

/**
 * Writes up to 16 records in order and in one step, and stops at the first failed comparison.
 * Returns the new versions of those before it. Failures: as for reading, and input/invalid.
 */
export async function writeRecords(
  ledger: RecordLedger, writes: readonly RecordWrite[],
): Promise<number[]> {
  const bytes = Buffer.byteLength(JSON.stringify(writes.map(({ value }) => value)));
  if (bytes > recordLimits.valueBytesMax) {
    throw new CodedError('input/invalid', `the ${writes.at(-1)?.of} has ${bytes} bytes, and the `
      + `ledger stores at most ${recordLimits.valueBytesMax}`);
  }
  const verdicts = await ledger.propose(writes.map((write) => ({ kind: 'set-record', ...write })))
    .catch(rethrowOutdatedLedger(feature));
  return verdicts.flatMap((verdict, at) => {
    if (verdict.accepted) return verdict.changed ? verdict.index : writes[at]!.ifVersion;
    if (verdict.code === 'ownership/refused') return [];
    throw new CodedError(verdict.code, verdict.reason);
  });
}

/** Returns the new version, or undefined if another writer was first. */
export const writeRecord = async (
  ledger: RecordLedger, write: RecordWrite,
): Promise<number | undefined> => (await writeRecords(ledger, [write]))[0];
