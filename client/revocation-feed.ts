/**
 * How a process hears of revoked certificates: it asks the ledger for a newer list each second and
 * puts it in the place of its own. The list decides whether it counts, not who sent it.
 */
import { CodedError } from '../contracts/failures.ts';
import type { LedgerKeeping } from '../contracts/ledger-group.ts';
import type { ClientLog } from './ledger-client.ts';
import type { RevocationList } from '../lib/pki/revocation.ts';

/** With the second that connections take to look again it stays far below ten. */
const askEveryMs = 1_000;

/** Goes on until stopped. Each problem is logged once; a ledger that is away is none. */
export function followRevocations({ ledger, revoked, log, everyMs = askEveryMs }: {
  readonly ledger: Pick<LedgerKeeping, 'newerRevocations'>;
  readonly revoked: RevocationList;
  readonly log: ClientLog;
  /** Default 1 s. */
  readonly everyMs?: number;
}): () => void {
  let lastProblem = '';
  let isAsking = false;
  const ask = async (): Promise<void> => {
    const packed = await ledger.newerRevocations(revoked.issuedAtMs());
    if (packed !== null && await revoked.take(packed)) {
      log.info({}, 'a newer list of revoked certificates');
    }
  };
  const note = (error: unknown): void => {
    if (error instanceof CodedError && error.code === 'ownership/unreachable') return;
    const { message } = error as Error;
    if (message !== lastProblem) log.warn({ err: error }, 'no newer list of revoked certificates');
    lastProblem = message;
  };
  const timer = setInterval(() => {
    if (isAsking) return;
    isAsking = true;
    ask().catch(note).finally(() => {
      isAsking = false;
    });
  }, everyMs);
  timer.unref();
  return () => clearInterval(timer);
}
