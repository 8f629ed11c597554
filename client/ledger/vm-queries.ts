/** Filtered reads, which an older ledger answers with all its entries. */
import { CodedError } from '../../contracts/failures.ts';
import type { HostView, Ledger, VmEntry } from '../../contracts/ownership.ts';
import { keysOf } from '../../contracts/vm-index/entry-keys.ts';
import { vmKeyLimits, type VmKey } from '../../contracts/vm-index/query.ts';
import type { ClientRequest } from '../../lib/rpc/ledger-wire.ts';

type Ask = (request: ClientRequest) => Promise<unknown[]>;

async function orIfOutdated<T>(first: Promise<T>, second: () => Promise<T>): Promise<T> {
  try {
    return await first;
  } catch (error) {
    if (error instanceof CodedError && error.code === 'ownership/outdated') return second();
    throw error;
  }
}

async function select(
  ask: Ask, keys: readonly VmKey[] | undefined, form: 'whole' | 'summary',
): Promise<VmEntry[]> {
  if (keys === undefined) return await ask({ op: 'select-vms', form }) as VmEntry[];
  // No entry has a longer key, and the ledger would end the connection.
  const unique = [...new Set(keys)].filter((key) => key.length <= vmKeyLimits.lengthMax);
  const found = new Map<string, VmEntry>();
  for (let at = 0; at < unique.length; at += vmKeyLimits.countMax) {
    const some = unique.slice(at, at + vmKeyLimits.countMax);
    for (const entry of await ask({ op: 'select-vms', form, keys: some }) as VmEntry[]) {
      found.set(entry.vm, entry);
    }
  }
  return [...found.values()];
}

export function vmQueries(ask: Ask): Pick<Ledger, 'listVms' | 'listHosts'> {
  const all = async (): Promise<VmEntry[]> => await ask({ op: 'list-vms' }) as VmEntry[];
  const hosts = (): Promise<unknown[]> => ask({ op: 'list-hosts' });
  return {
    listVms: ({ keys, form } = {}) => (keys === undefined && form === undefined ? all()
      : orIfOutdated(select(ask, keys, form ?? 'whole'), async () => {
        const wanted = keys && new Set(keys);
        return (await all())
          .filter((entry) => wanted === undefined || keysOf(entry).some((key) => wanted.has(key)));
      })),
    listHosts: async ({ withLoad = false } = {}) => await (withLoad
      ? orIfOutdated(ask({ op: 'list-host-loads' }), hosts) : hosts()) as HostView[],
  };
}
