/** Answers a request for records. */
import { CodedError } from '../../../contracts/failures.ts';
import type { Identity } from '../../../contracts/identity.ts';
import { recordKinds } from '../../../contracts/api/records.ts';
import type { KindRules, RecordKind, RecordQuery } from '../../../contracts/api/records.ts';
import { recordDenial } from '../../ownership/record-events.ts';
import type { LedgerState } from '../../ownership/state.ts';

const isKnown = (of: string): of is RecordKind => Object.hasOwn(recordKinds, of);

/** Returns the kind's revision followed by the records. */
export function recordsFor(
  caller: Identity, state: LedgerState, { of, ...query }: Omit<RecordQuery, 'of'> & { of: string },
): readonly unknown[] {
  if (!isKnown(of)) throw new CodedError('ownership/outdated', `it has no ${of} records`);
  const { readers }: KindRules = recordKinds[of];
  const denial = readers?.includes(caller.role) ? null : recordDenial(caller, of);
  if (denial !== null) throw new CodedError('ownership/role', denial);
  const { revision, records } = state.records.read({ ...query, of });
  return [revision, ...records];
}
