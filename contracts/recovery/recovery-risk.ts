/** Whether the state of a VM's points in the repository endangers its recovery. Pure. */
import { failureReport, type FailureReport } from '../failures.ts';

/**
 * A listing takes a request for each 1,000 objects, and a witness lease allows it 10 s. Opening a
 * point takes a request for each object since the last merge, and is allowed 300 s.
 */
export const logLengthMax = 50_000;
const overdueMs = 86_400_000;

/** `sinceMs` is the time of the last maintenance, or else of the branch's creation. */
export const overdueRiskOf = (sinceMs: number | undefined, nowMs: number): FailureReport | null =>
  (sinceMs === undefined || nowMs - sinceMs <= overdueMs ? null : failureReport(
    'repository/unmaintained', `no maintenance since ${new Date(sinceMs).toISOString()}`));

/** The bucket's default lock, to the promised one. native/replica/src/locks.rs explains it. */
export const bucketLockFactor = 1.5;

/** Until maintenance first extends them, objects have the bucket's default lock. */
export function lockRiskOf({ lockMs, lockedUntilMs, createdAtMs }: {
  lockMs: number | undefined; lockedUntilMs: number | null; createdAtMs: number;
}, nowMs: number): FailureReport | null {
  if (lockMs === undefined) return null;
  const untilMs = lockedUntilMs ?? createdAtMs + bucketLockFactor * lockMs;
  return untilMs >= nowMs + lockMs ? null : failureReport('repository/unlocked',
    `its oldest objects are locked only until ${new Date(untilMs).toISOString()}`);
}

export function recoveryRiskOf(
  { logLength = 0, damagedCount = 0 }: { logLength?: number; damagedCount?: number },
): FailureReport | null {
  if (damagedCount > 0) {
    return failureReport('repository/damaged', `maintenance found ${damagedCount} of its objects `
      + 'damaged');
  }
  return logLength <= logLengthMax ? null : failureReport('repository/unmaintained',
    `its log has ${logLength} objects, and should have at most ${logLengthMax}`);
}
