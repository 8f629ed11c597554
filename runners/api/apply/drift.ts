/** Compares the cluster with what was last applied. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Applied, Cluster } from '../../../client/apply/cluster.ts';
import { Comparison, expand, type Denial } from '../../../client/apply/comparison.ts';
import { readDocument, type Document } from '../../../client/apply/documents.ts';
import { keyOf, type DriftReport, type ObjectChange } from '../../../contracts/apply/report.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { overlap, type Authors } from './authors.ts';

/** A document for several hosts also stands for those that have got its label since. */
async function appliedDocuments(cluster: Cluster): Promise<Document[]> {
  const documents = new Map<string, Document>();
  const oldestFirst = [...cluster.applied].sort(([, a], [, b]) => a.atMs - b.atMs);
  const bySource = Map.groupBy(oldestFirst, ([, { document }]) => JSON.stringify(document));
  for (const records of bySource.values()) {
    const [key, { document }] = records[0]!;
    const read = readDocument(document, { file: key, line: 1 });
    if (!('kind' in read)) {
      throw new CodedError('input/invalid', `this API server cannot read ${key} as it was applied `
        + `(${read[0]?.text()}); upgrade it, or run \`novacron drift forget ${key}\``);
    }
    const own = new Set(records.map(([one]) => one));
    for (const one of await expand([read], cluster)) {
      if (own.has(keyOf(one)) || !cluster.applied.has(keyOf(one))) documents.set(keyOf(one), one);
    }
    await nextTurn();
  }
  return [...documents.values()];
}

export async function findDrift(
  given: Cluster, authors: Authors, denial: Denial,
): Promise<DriftReport> {
  const cluster = { ...given, warn: () => undefined };
  const comparison = await new Comparison(cluster, await appliedDocuments(cluster), { denial })
    .compareAll();
  if (comparison.items.size > 0) await authors.refresh();
  const changes = [...comparison.items.values()].flatMap(({ key, change, found }) => {
    if (change === null || change.differences.length === 0) return [];
    const { atMs = Infinity, project = found?.project } = cluster.applied.get(key) ?? {};
    const isTold = denial('listEvents', { project }) === null;
    const differences = change.differences
      .map((one) => ({ ...one, drift: isTold ? authors.of(change, one, atMs) : {} }));
    return isTold || found ? { ...change, file: undefined, line: undefined, differences } : [];
  });
  return { objectCount: comparison.items.size, changes };
}

/** Marks the differences that come from a change of the cluster, not of the files. */
export async function withDrift(
  changes: readonly ObjectChange[], cluster: Cluster, authors: Authors, denial: Denial,
): Promise<ObjectChange[]> {
  const applied = new Map(changes.flatMap((change): [string, Applied][] => {
    const record = cluster.applied.get(keyOf(change));
    return record && change.differences.length > 0 ? [[keyOf(change), record]] : [];
  }));
  const drifted = new Map((await findDrift({ ...cluster, applied }, authors, denial)).changes
    .filter((one) => applied.has(keyOf(one))).map((one) => [keyOf(one), one.differences]));
  return changes.map((change) => ({ ...change, differences: change.differences.map((one) => ({
    ...one,
    drift: drifted.get(keyOf(change))?.find(({ field }) => overlap(field, one.field))?.drift,
  })) }));
}

/** The result of the periodic comparison. */
export interface DriftWatch {
  readonly authors: Authors;
  latest: DriftReport | null;
  /** Of the latest comparison, or of the server's start. */
  comparedAtMs: number;
  dueAtMs: number;
}
