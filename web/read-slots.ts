/**
 * A browser opens six connections to a server. Reads that need Temporal get only half of them, so
 * that a frozen Temporal cannot hold up the reads of hosts, VMs and protection.
 */
const slotCount = 3;
const needsTemporal =
  /^(migrations|rollouts|drills|operations|schedules)\b|^\w+\/[^/]+\/(why|evacuation|logs)$/;

let usedCount = 0;
const waiting: (() => void)[] = [];

export async function inSlot<T>(path: string, read: () => Promise<T>): Promise<T> {
  if (!needsTemporal.test(path)) return read();
  if (usedCount < slotCount) usedCount += 1;
  else await new Promise<void>((resolve) => { waiting.push(resolve); });
  try {
    return await read();
  } finally {
    const next = waiting.shift();
    if (next === undefined) usedCount -= 1;
    else next();
  }
}
