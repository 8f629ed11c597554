/** The rules of records. No ownership rule reads a record, so the model is unchanged. */
import { z } from 'zod';
import type { Identity, Role } from '../../contracts/identity.ts';
import { recordKinds, recordLimits } from '../../contracts/api/records.ts';
import type { RecordEvent, RecordKind } from '../../contracts/api/records.ts';
import { isLogin } from '../../lib/pki/logins.ts';
import type { Circumstances, Decision } from './decision.ts';
import { decided, refused, repeated } from './decision.ts';
import { jsonBytes, revisionOf, totalsAfter } from './record-table.ts';
import { canonicalJson } from './signing.ts';
import type { LedgerView } from './state.ts';

export const recordEvent = z.strictObject({
  kind: z.literal('set-record'), of: z.enum(Object.keys(recordKinds) as RecordKind[]),
  name: z.string(), value: z.unknown().refine((value) => value !== undefined, 'a JSON value'),
  ifVersion: z.int().min(0), ifRevision: z.string().max(64).exactOptional(),
});

/** With the API's kinds, a login could give itself a token past the audit log. */
const loginKinds: readonly RecordKind[] = [
  'schedule', 'revocation', 'dns-zone', 'dns-names', 'incident', 'incident-report',
  'incident-setting', 'site-watch', 'rule-set', 'project-network', 'pool', 'pool-state',
];

/** Returns why the caller may not read or write this kind, or null. */
export function recordDenial(caller: Identity, of: RecordKind): string | null {
  const roles: readonly Role[] = recordKinds[of].roles;
  const isAllowed = roles.includes(caller.role) && !(isLogin(caller) && !loginKinds.includes(of));
  return isAllowed ? null : `${of} records are not for ${caller.role}/${caller.name}`;
}

function problemOf({ of, name, value }: RecordEvent): string | null {
  const { nameLengthMax, valueBytesMax } = recordLimits;
  if (name.length === 0 || name.length > nameLengthMax) {
    return `the name of a ${of} record has 1 to ${nameLengthMax} characters`;
  }
  const bytes = jsonBytes(value);
  return bytes <= valueBytesMax ? null
    : `the ${of} ${name} has ${bytes} bytes, and the ledger stores at most ${valueBytesMax}`;
}

export function decideRecord(
  view: LedgerView, event: RecordEvent, { proposer, now }: Circumstances,
): Decision {
  const { of, name, value, ifVersion, ifRevision } = event;
  const denial = recordDenial(proposer, of);
  if (denial !== null) return refused(undefined, 'ownership/role', denial);
  const problem = problemOf(event);
  if (problem !== null) return refused(undefined, 'input/invalid', problem);
  const old = view.records.get(of, name);
  const revision = revisionOf(view.records.totals(of));
  if (ifVersion !== (old?.version ?? 0) || (ifRevision ?? revision) !== revision) {
    return refused(undefined, 'ownership/refused', `another writer has changed the ${of} records`);
  }
  if (canonicalJson(old?.value ?? null) === canonicalJson(value)) return repeated(view, undefined);
  const record = { name, version: view.index + 1, changedAtMs: now.wallMs, value };
  const change = { of, name, record: value === null ? null : record };
  const { count, bytes } = totalsAfter(view.records, change);
  const { countMax } = recordKinds[of];
  if (count <= countMax && bytes <= recordLimits.kindBytesMax) {
    return decided(view, undefined, { record: change });
  }
  return refused(undefined, 'input/invalid', `the ledger stores at most ${countMax} ${of} records `
    + `with ${recordLimits.kindBytesMax >> 20} MiB in all: remove some`);
}
