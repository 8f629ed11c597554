/**
 * Keeps a process's certificate revocation list current by polling the ledger every second. A list
 * is trusted for its signature, not for its sender.
 */
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { ClientLog } from './client.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';

/** Connections recheck the list every second too, so a revocation applies well within ten. */
const askEveryMs = 1_000;

/** Polls until stopped. Logs each problem once, except an unreachable ledger. */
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
