/** The rule for a VM's protection policy, which changes no variable of the ownership model. */
import type { LedgerEvent } from '../../contracts/ownership.ts';
import type { Decision, VmCase } from './decision.ts';
import { changedRecord, decided, repeated, wrongEpoch, wrongRole } from './decision.ts';
import { canonicalJson } from './signing.ts';

export function decideProtect(
  context: VmCase<Extract<LedgerEvent, { readonly kind: 'protect' }>>,
): Decision {
  const { view, event, record, proposer } = context;
  const { epoch, protection = null } = record.entry;
  if (proposer.role !== 'control') return wrongRole(record, proposer, event, 'control');
  if (epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (canonicalJson(protection) === canonicalJson(event.protection)) return repeated(view, record);
  return decided(view, record, {
    vm: changedRecord(context, event.protection === null
      ? { protection: undefined, formerProtection: protection ?? undefined }
      : { protection: event.protection, formerProtection: undefined }),
  });
}
