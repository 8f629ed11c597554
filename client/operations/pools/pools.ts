/** Pools: groups of equal VMs that follow their load. */
import { z } from 'zod';
import type { Pool } from '../../../contracts/pools/pool.ts';
import { poolScheduleId } from '../../../contracts/pools/reconciliation.ts';
import { poolView } from '../../../contracts/pools/view.ts';
import type { ClientContext } from '../../context.ts';
import { listOperation, operation, servedOperation } from '../../definition.ts';
import * as kinds from '../../input/kinds.ts';
import { changeableFields, poolName, settingFields } from '../../pools/fields.ts';
import { changePool, existing, readPoolView, readPoolViews } from '../../pools/records.ts';

const onePool = { resource: 'cluster', input: { name: poolName }, output: poolView } as const;
const stored =
  z.object({ ...poolView.shape, notices: z.array(z.string()) }).meta({ id: 'StoredPool' });

export const createPool = servedOperation({
  route: 'POST /v1/pools/{name}', command: 'pool create <name>',
  summary: 'Create a pool of VMs that grows and shrinks with its load',
  access: 'administer', resource: 'cluster', output: stored,
  input: {
    name: poolName, ...settingFields,
    replace: kinds.toggle('if the pool exists, replace all its settings'),
  },
});

export const setPool = servedOperation({
  route: 'PATCH /v1/pools/{name}', command: 'pool set <name>',
  summary: 'Change some settings of a pool', access: 'administer', resource: 'cluster',
  input: { name: poolName, ...changeableFields }, output: stored,
});

export const listPools = listOperation({
  route: 'GET /v1/pools', command: 'pool list', summary: 'List the pools',
  access: 'read', resource: 'cluster', item: poolView, key: ({ name }) => name,
  perform: async ({ backend, world }) => readPoolViews(await backend.ledger(), world.now()),
});

export const getPool = operation({
  ...onePool, route: 'GET /v1/pools/{name}', command: 'pool show <name>', access: 'read',
  summary: 'Show a pool with its members, problems and latest events',
  perform: (context, { name }) => readPoolView(context, name),
});

const changing = (change: (pool: Pool) => Partial<Pool>) =>
  (context: ClientContext, { name }: { readonly name: string }) =>
    changePool(context, name, (old) => {
      const pool = existing(name, old);
      return { ...pool, ...change(pool) };
    });

export const pausePool = operation({
  ...onePool, route: 'POST /v1/pools/{name}/pause', command: 'pool pause <name>',
  summary: 'Stop a pool from adding and removing members; DNS still follows their health',
  access: 'operate', perform: changing(() => ({ mode: 'paused' })),
});

export const resumePool = operation({
  ...onePool, route: 'POST /v1/pools/{name}/resume', command: 'pool resume <name>',
  summary: 'Let a paused pool go on', access: 'operate',
  perform: changing(() => ({ mode: 'active' })),
});

export const retryPool = operation({
  ...onePool, route: 'POST /v1/pools/{name}/retry', command: 'pool retry <name>',
  summary: 'Try a rolled-back update or a failed creation again now', access: 'operate',
  perform: async (context, { name }) => {
    const pool = await changing((old) => ({ retryCount: old.retryCount + 1 }))(context, { name });
    await (await context.backend.temporal()).schedule.getHandle(poolScheduleId(name)).unpause();
    return pool;
  },
});

export const deletePool = operation({
  ...onePool, route: 'DELETE /v1/pools/{name}', command: 'pool delete <name>',
  summary: 'Delete a pool, its members and their disks', access: 'administer',
  perform: changing(() => ({ mode: 'deleting' })),
});
