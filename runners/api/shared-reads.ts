/**
 * Reads that open connections of their own, or run a workflow for older runners and serverless
 * workers. Callers share them, so that open pages do not flood Temporal.
 */
const freshMsDefault = 2_000;

/** Returns the running or recent read of that key, or starts `read`. Failures are not kept. */
export type SharedRead =
  <Value>(key: string, read: () => Promise<Value>, freshMs?: number) => Promise<Value>;

export function sharedReads(now: () => number): SharedRead {
  const reads = new Map<string, { readonly value: Promise<unknown>; untilMs: number }>();
  return <Value>(key: string, read: () => Promise<Value>, freshMs = freshMsDefault) => {
    for (const [old, { untilMs }] of reads) if (untilMs < now()) reads.delete(old);
    if (!reads.has(key)) {
      const entry = { value: read(), untilMs: Infinity };
      reads.set(key, entry);
      entry.value.then(() => { entry.untilMs = now() + freshMs; }, () => reads.delete(key));
    }
    return reads.get(key)!.value as Promise<Value>;
  };
}
