/** Formats the timing of a failover. */
import type { FailoverParts } from '../contracts/vm-lifecycle.ts';
import { formatMillis } from '../contracts/units.ts';

export const failoverPartsText = (
  { detectMs, decideMs, startMs, totalMs }: FailoverParts,
): string => `${formatMillis(totalMs)} after its old host's last heartbeat: `
  + `detect ${formatMillis(detectMs)}, decide ${formatMillis(decideMs)}, `
  + `start ${formatMillis(startMs)}`;
