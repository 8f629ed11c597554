/** The metrics of pools. The ledger's leader reports them, so they outlast a control worker. */
import { memberPhases } from '../../contracts/pools/pool.ts';
import type { PoolView } from '../../contracts/pools/view.ts';
import type { CollectedMetric, Sample } from './collected.ts';

const perPool = (valueOf: (pool: PoolView) => number | null) => ({
  labelNames: ['pool'],
  samples: (pools: readonly PoolView[]) => pools.flatMap((pool): Sample[] => {
    const value = valueOf(pool);
    return value === null ? [] : [[{ pool: pool.name }, value]];
  }),
});

export const poolMetrics: readonly CollectedMetric<readonly PoolView[]>[] = [
  { name: 'novacron_pool_size', help: 'How many members a pool should have now',
    ...perPool(({ size }) => size) },
  { name: 'novacron_pool_size_max', help: 'The size beyond which a pool does not grow',
    ...perPool(({ settings }) => settings.max) },
  { name: 'novacron_pool_members', labelNames: ['pool', 'phase'],
    help: 'Members by their phase in `novacron pool show`',
    samples: (pools) => pools.flatMap(({ name, members }) => memberPhases.map((phase): Sample =>
      [{ pool: name, phase }, members.filter((one) => one.phase === phase).length])) },
  { name: 'novacron_pool_load_ratio',
    help: 'Load of a serving member over the pool\'s target, within 0.1; absent without data',
    ...perPool(({ load, settings }) => load && load / (settings.cpu ?? settings.perMember ?? 1)) },
  { name: 'novacron_pool_replaced_members_total', help: 'Members that failed after they had served',
    ...perPool(({ replacedCount }) => replacedCount) },
  { name: 'novacron_pool_stuck', help: '1 while `novacron pool show` lists a problem',
    ...perPool(({ state }) => Number(state === 'stuck')) },
];
