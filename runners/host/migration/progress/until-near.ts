/** Waits for a migration to near its switchover, so that an evacuation can prepare the next. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { SessionProgress } from '../../../../contracts/migration.ts';

const pollEveryMs = 250;
/** Time allowed for a starting session to appear. */
const absentMsMax = 2_000;

/** Polls a session until at most `leftMs` remain; returns false if the session ends first. */
export async function untilNear(
  poll: () => SessionProgress | null, leftMs: number, signal: AbortSignal,
): Promise<boolean> {
  let wasThere = false;
  for (let absentMs = 0; absentMs < absentMsMax; await sleep(pollEveryMs, null, { signal })) {
    const progress = poll();
    if (progress?.phase === 'ended' || (progress === null && wasThere)) return false;
    if ((progress?.etaMs ?? Infinity) <= leftMs) return true;
    wasThere = progress !== null;
    absentMs += wasThere ? 0 : pollEveryMs;
  }
  return false;
}
