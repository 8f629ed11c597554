/** Reports missing search attributes, without which migrations cannot start. */
import type { Client } from '@temporalio/client';
import type { Logger } from 'pino';
import { failureOfError } from '../../client/failure-of-error.ts';
import { requireSearchAttributes } from '../../client/temporal/search-attributes.ts';

const recheckEveryMs = 5_000;
const logEveryMs = 60_000;

/**
 * Checks until the attributes exist, and logs what an administrator must do. Returns a health
 * check. The worker runs meanwhile, because failovers and the VM life cycle do not need them.
 */
export function checkSearchAttributes(client: Client, log: Logger): () => void {
  let problem: string | null = null;
  let loggedAtMs = -Infinity;
  const check = (): void => void requireSearchAttributes(client).then(() => {
    if (problem !== null) log.info('the search attributes exist now');
    problem = null;
  }, (error: unknown) => {
    setTimeout(check, recheckEveryMs).unref();
    const { code, detail } = failureOfError(error);
    // An outage is reported by the health check of Temporal itself.
    if (code !== 'temporal/unprepared') return;
    problem = detail;
    if (performance.now() - loggedAtMs < logEveryMs) return;
    loggedAtMs = performance.now();
    log.error({ code }, detail);
  });
  check();
  return () => {
    if (problem !== null) throw new Error(problem);
  };
}
