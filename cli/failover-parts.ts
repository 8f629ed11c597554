/** How people read what a failover took: pure. */
import type { FailoverParts } from '../contracts/vm-lifecycle.ts';
import { formatMillis } from '../contracts/units.ts';

export const failoverPartsText = (
  { detectMs, decideMs, startMs, totalMs }: FailoverParts,
): string => `${formatMillis(totalMs)} after its old host's last sign: `
  + `detect ${formatMillis(detectMs)}, decide ${formatMillis(decideMs)}, `
  + `start ${formatMillis(startMs)}`;
