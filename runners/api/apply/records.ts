/** Notes in the ledger what was applied, for drift and pruning. */
import { isDeepStrictEqual } from 'node:util';
import type { Applied, Cluster } from '../../../client/apply/cluster.ts';
import { subjectOf, type Item, type Terms } from '../../../client/apply/comparison.ts';
import type { Kind } from '../../../client/apply/kind.ts';
import { plain, withoutSecrets } from '../../../client/apply/values.ts';
import { changeRecord } from '../../../client/incidents/records.ts';
import { mapLimited } from '../../../lib/map-limited.ts';

/** Null forgets an object. */
export async function storeApplied(
  { backend }: Cluster, records: readonly (readonly [string, Applied | null])[],
): Promise<void> {
  const ledger = await backend.ledger();
  await mapLimited(records, 16,
    ([name, value]) => changeRecord(ledger, { of: 'applied', name }, () => value));
}

/** Takes the objects that are as their documents say, or that this apply has created or deleted. */
export async function recordApplied(
  cluster: Cluster, kind: Kind, items: readonly Item[], { set, untracked, denial }: Terms,
): Promise<void> {
  if (untracked) return;
  const created = items.flatMap(({ document, found }) => (document && !found ? document.name : []));
  const fresh = created.length > 0 ? await kind.observe(cluster, created) : undefined;
  await storeApplied(cluster, items.flatMap((item): [string, Applied | null][] => {
    const { key, document, plan } = item;
    const name = key.slice(kind.kind.length + 1);
    const [old, found] = [cluster.applied.get(key), item.found ?? fresh?.get(name)];
    const record: Applied | undefined = document && plain({
      // A later VM of the same name does not inherit the set.
      set: set ?? (old?.identity === found?.identity ? old?.set : undefined),
      document: withoutSecrets(document.written), identity: found?.identity,
      project: found?.project, atMs: cluster.world.now(),
    });
    const isCurrent = plan.steps.length === 0
      && isDeepStrictEqual({ ...record, atMs: old?.atMs }, old);
    // Otherwise an operator could have an admin's pruning delete a project.
    return isCurrent || denial(kind.rights.write, subjectOf(kind.kind, name, found)) !== null
      ? [] : [[key, record ?? null]];
  }));
}
