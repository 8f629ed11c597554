/** Counts the operations of one round of the mixed load. */

export const operationKinds = [
  'create', 'protect', 'migrate', 'stop', 'start', 'delete', 'deleteBranch', 'replicate', 'backup',
  'snapshot', 'deleteSnapshot', 'drill', 'maintain', 'read', 'eventStream', 'droppedStream',
  'console', 'scrape', 'checkGuest',
] as const;
export type OperationKind = (typeof operationKinds)[number];

export interface Count {
  succeeded: number;
  failed: number;
}
export type Counts = Readonly<Record<OperationKind, Count>>;

export const noCounts = (): Counts => Object.fromEntries(
  operationKinds.map((kind) => [kind, { succeeded: 0, failed: 0 }])) as Counts;

/** Runs one operation and counts it. Its error gets the kind as a prefix. */
export async function counted<T>(
  counts: Counts, kind: OperationKind, operation: () => Promise<T>,
): Promise<T> {
  try {
    const result = await operation();
    counts[kind].succeeded += 1;
    return result;
  } catch (cause) {
    counts[kind].failed += 1;
    throw new Error(`${kind}: ${(cause as Error).message}`, { cause });
  }
}
