/** Reads that run a workflow. Callers share them, so that open pages do not flood Temporal. */
import type { Backend } from '../../client/backend.ts';

const freshMs = 2_000;

/** Returns the running or recent read of that key, or starts `read`. Failures are not kept. */
export type SharedRead = <Value>(key: string, read: () => Promise<Value>) => Promise<Value>;

export function sharedReads(now: () => number): SharedRead {
  const reads = new Map<string, { readonly value: Promise<unknown>; untilMs: number }>();
  return <Value>(key: string, read: () => Promise<Value>) => {
    for (const [old, { untilMs }] of reads) if (untilMs < now()) reads.delete(old);
    if (!reads.has(key)) {
      const entry = { value: read(), untilMs: Infinity };
      reads.set(key, entry);
      entry.value.then(() => { entry.untilMs = now() + freshMs; }, () => reads.delete(key));
    }
    return reads.get(key)!.value as Promise<Value>;
  };
}

/** Only the gossip in a list of hosts needs a workflow; the ledger's part stays current. */
export const withSharedGossip = (backend: Backend, shared: SharedRead): Backend => ({
  ...backend,
  workflows: async () => {
    const workflows = await backend.workflows();
    return {
      ...workflows, hearHosts: (input) => shared('gossip', () => workflows.hearHosts(input)) };
  },
});
