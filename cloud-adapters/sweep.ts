/** Removes what a run has created. */
import { resourceKinds, uploadKinds } from '../contracts/cloud/adapter.ts';
import type { CloudAdapter, CloudResource } from '../contracts/cloud/adapter.ts';
import { CloudError, isCloudError, isPassing } from '../contracts/cloud/errors.ts';
import { mapConcurrently } from './blocks.ts';

const passCountMax = 5;
const removalCountMax = 8;
const namedCountMax = 10;

const labelOf = ({ kind, id }: CloudResource): string => `${kind} ${id}`;

/** It can be retried if any of its causes can. */
function joined(failures: ReadonlyMap<string, CloudError>): CloudError {
  const errors = [...failures.values()];
  const { kind, providerCode } = errors.find(isPassing) ?? errors[0]!;
  const lines = [...failures].map(([label, { detail }]) => `${label} remains (${detail})`);
  const more = lines.length > namedCountMax ? `; and ${lines.length - namedCountMax} more` : '';
  return new CloudError(kind, lines.slice(0, namedCountMax).join('; ') + more, providerCode);
}

/** It goes on past what cannot be removed, and fails at the end, naming that. */
class Removal {
  readonly failures = new Map<string, CloudError>();
  readonly #removed = new Map<string, CloudResource>();
  readonly #adapter: CloudAdapter;
  #kinds: readonly CloudResource['kind'][];

  constructor(adapter: CloudAdapter, kinds: readonly CloudResource['kind'][]) {
    [this.#adapter, this.#kinds] = [adapter, kinds];
  }

  isDue(resource: CloudResource): boolean {
    return this.#kinds.includes(resource.kind) && !this.failures.has(labelOf(resource));
  }

  /** A resource goes before those that it uses. */
  async remove(resources: readonly CloudResource[]): Promise<void> {
    for (const kind of resourceKinds) {
      const due = resources.filter((one) => one.kind === kind && this.isDue(one));
      await (kind === 'point' ? this.#removePoints(due)
        : Array.fromAsync(mapConcurrently(due, removalCountMax, (one) => this.#removeOne(one))));
    }
  }

  /** Points can share their data, so no two removals run at once. */
  async #removePoints(points: readonly CloudResource[]): Promise<void> {
    const gone = new Set(await this.#adapter.removeTogether?.(points).catch((error: unknown) => {
      // Single removals tell which of them remain.
      if (isCloudError(error)) return [];
      throw error;
    }));
    for (const point of points) {
      if (gone.has(point)) this.#removed.set(labelOf(point), point);
      else await this.#removeOne(point);
    }
  }

  async #removeOne(resource: CloudResource): Promise<void> {
    try {
      await this.#adapter.remove(resource);
      this.#removed.set(labelOf(resource), resource);
    } catch (error) {
      if (!isCloudError(error)) throw error;
      this.failures.set(labelOf(resource), error);
      // GCP would delete the rules that block a VM that still runs.
      if (resource.kind === 'vm') this.#kinds = [...uploadKinds, 'vm', 'nic', 'disk'];
    }
  }

  end(): CloudResource[] {
    if (this.failures.size > 0) throw joined(this.failures);
    return [...this.#removed.values()];
  }
}

export async function removeAll(
  adapter: CloudAdapter, resources: readonly CloudResource[],
): Promise<void> {
  const removal = new Removal(adapter, resourceKinds);
  await removal.remove(resources);
  removal.end();
}

/**
 * Removes a run's resources until a listing shows none, and returns them. With `keepVms` only
 * images and points go.
 */
export async function sweep(
  adapter: CloudAdapter, run: string, { keepVms = false }: { keepVms?: boolean } = {},
): Promise<CloudResource[]> {
  const removal = new Removal(adapter, keepVms ? uploadKinds : resourceKinds);
  for (let pass = 1; ; pass += 1) {
    const left = (await adapter.owned(run)).filter((resource) => removal.isDue(resource));
    // The first listing may miss what was created just before.
    if (left.length === 0 && pass > 1) break;
    if (pass > passCountMax) {
      const error = new CloudError('not-yet', 'still listed');
      for (const one of left) removal.failures.set(labelOf(one), error);
      break;
    }
    await removal.remove(left);
    await adapter.awaitListings();
  }
  return removal.end();
}
