/** Pools in the ledger. */
import { CodedError } from '../../contracts/failures.ts';
import type { Pool, PoolState } from '../../contracts/pools/pool.ts';
import { viewOfPool, viewsOfPools, type PoolView } from '../../contracts/pools/view.ts';
import type { ClientContext } from '../context.ts';
import { changeRecord, readValues } from '../incidents/records.ts';
import { readRecord, readRecords, writeRecord, type RecordLedger } from '../ledger/records.ts';
import { schedulePool } from './schedule.ts';

type Context = Pick<ClientContext, 'backend' | 'world'>;

const unknownPool = (name: string): CodedError =>
  new CodedError('api/unknown', `no pool is named ${name}; see \`novacron pool list\``);

export async function readPoolViews(ledger: RecordLedger, nowMs: number): Promise<PoolView[]> {
  const [pools, states] = await Promise.all(
    [readRecords(ledger, { of: 'pool' }), readRecords(ledger, { of: 'pool-state' })]);
  return viewsOfPools(pools.records, states.records, nowMs);
}

export async function readPoolView({ backend, world }: Context, name: string): Promise<PoolView> {
  const ledger = await backend.ledger();
  const state = await readRecord<PoolState>(ledger, 'pool-state', name);
  const pool = await readRecord<Pool>(ledger, 'pool', name);
  if (pool === undefined) throw unknownPool(name);
  return viewOfPool(pool, state?.value, world.now());
}

export function existing(name: string, pool: Pool | undefined): Pool {
  if (pool === undefined) throw unknownPool(name);
  return pool;
}

/** Stores a pool, and restores its schedule if that is missing. */
export async function changePool(
  { backend, world }: Context, name: string,
  change: (old: Pool | undefined) => Pool | Promise<Pool>,
): Promise<PoolView> {
  const ledger = await backend.ledger();
  for (;;) {
    const { value: old, version: ifVersion = 0 } =
      await readRecord<Pool>(ledger, 'pool', name) ?? {};
    const value = { ...await change(old), generation: (old?.generation ?? 0) + 1 };
    if (old?.mode === 'deleting' && (value.mode !== old.mode || value.settings !== old.settings)) {
      throw new CodedError('input/invalid',
        `${name} is being deleted; wait for that with \`novacron pool show ${name} --wait\``);
    }
    // Before, so that no pool lacks a schedule; and after, since one without a pool deletes itself.
    await schedulePool(await backend.temporal(), name);
    const version = await writeRecord(ledger, { of: 'pool', name, value, ifVersion });
    if (version === undefined) continue;
    await schedulePool(await backend.temporal(), name);
    const state = await readRecord<PoolState>(ledger, 'pool-state', name);
    const nowMs = world.now();
    return viewOfPool({ name, version, value, changedAtMs: nowMs }, state?.value, nowMs);
  }
}

const poolsUsing = async ({ backend }: Context, key: 'template' | 'project', name: string) =>
  (await readValues<Pool>(await backend.ledger(), 'pool').catch((error: unknown) => {
    if (error instanceof CodedError && error.code === 'ownership/outdated') return [];
    throw error;
  })).filter(({ settings }) => settings[key] === name);

/** A pool that is being deleted needs neither. */
export async function refuseIfPoolUses(
  context: Context, key: 'template' | 'project', name: string,
): Promise<void> {
  const user = (await poolsUsing(context, key, name)).find(({ mode }) => mode !== 'deleting');
  if (user === undefined) return;
  throw new CodedError('input/invalid',
    `the pool ${user.name} uses the ${key} ${name}: first change or delete that pool`);
}

/** Makes the template's pools `pending`, so that a wait for them covers the update. */
export async function noteTemplateChange(context: Context, template: string): Promise<void> {
  for (const { name } of await poolsUsing(context, 'template', template)) {
    await changeRecord<Pool>(await context.backend.ledger(), { of: 'pool', name },
      (old) => (old === undefined ? null : { ...old, generation: old.generation + 1 }));
  }
}
