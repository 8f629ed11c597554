/** Proposes one event to the ledger with the operator's certificate. */
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import type { ClientContext } from '../context.ts';

/** Returns false if it was already applied. Throws the refusal's code or ownership/unreachable. */
export async function proposeOne(context: ClientContext, event: LedgerEvent): Promise<boolean> {
  const [verdict] = await (await context.backend.ledger()).propose([event]);
  if (verdict === undefined) throw new CodedError('ownership/unreachable', 'no verdict received');
  if (!verdict.accepted) throw new CodedError(verdict.code, verdict.reason);
  return verdict.changed;
}
