/** One pass over a pool. Each decision is in the ledger before DNS or a VM is changed by it. */
import { randomBytes } from 'node:crypto';
import type { Client } from '@temporalio/client';
import { codedActivities, withHeartbeat } from '../../../activities/coded-activity.ts';
import { readZones } from '../../../client/dns/zones.ts';
import { readRecord } from '../../../client/ledger/records.ts';
import { schedulePool, unschedulePool } from '../../../client/pools/schedule.ts';
import type { LedgerRecord } from '../../../contracts/api/records.ts';
import type { Pool } from '../../../contracts/pools/pool.ts';
import type { PoolActivities, PoolPass } from '../../../contracts/pools/reconciliation.ts';
import { poolSummary, viewOfPool, type PoolView } from '../../../contracts/pools/view.ts';
import { memberSpec } from '../../../lib/templates/pool-member.ts';
import { readClusterId } from '../cluster-id.ts';
import { Zones, type ZoneSettings } from '../dns/zones.ts';
import { dueRuns } from './member-runs.ts';
import { addMembers, decide } from './next-state.ts';
import { doubtMsMax, msOf } from './observation.ts';
import { observe, readSetup, readWanted, type Sources } from './observe.ts';
import { namesOf, publish } from './pool-names.ts';
import { findRoom } from './room.ts';
import { Overtaken, StateStore } from './state-store.ts';

export type PoolParts = Sources & ZoneSettings;

/** The time between two passes while members come or go. */
const busyEveryMs = 5_000;

/** Problems and events may quote a guest, so they are a code block. */
const detailsOf = (view: PoolView): string => [
  `Pool \`${view.name}\`: **${poolSummary(view)}**`, '',
  ...[...view.problems, ...view.events.slice(-5).map(({ atMs, text }) =>
    `${new Date(atMs).toISOString()} ${text}`)].map((line) => `    ${line.replace(/\s+/g, ' ')}`),
].join('\n');

/** Returns null once the pool is deleted. */
async function pass(
  parts: PoolParts, client: Client, record: LedgerRecord<Pool>, signal: AbortSignal,
): Promise<PoolPass | null> {
  const [{ ledger }, pool] = [parts, record.value];
  const store = await StateStore.open(ledger, record);
  const setup = await readSetup(parts, pool);
  const wanted = await readWanted(parts, setup);
  const seen = { ...await observe(parts, client, pool, store.state.members), wanted };
  const { draft, count } = decide(seen, store.state);
  const revision = 'id' in wanted && wanted.id === draft.state.revision ? wanted : store.proven;
  if (count > 0 && revision !== undefined) {
    const room = await findRoom({ ledger, setup, revision, members: draft.state.members }, count);
    addMembers(draft, count, room, () => randomBytes(6).toString('hex'));
  }
  const { dns } = draft.state;
  draft.set({ dns: { ...dns, names: [...new Set([...namesOf(pool), ...dns.names])] } });
  await store.save(draft.state, revision);
  draft.set({ dns: await publish({
    pool, zones: new Zones(await readZones(ledger), parts, signal),
    cluster: await readClusterId(ledger), confirmState: () => store.confirm(),
  }, draft.state) });
  await store.save(draft.state, revision);
  const { state, state: { members } } = draft;
  if (pool.mode === 'deleting' && members.length + state.dns.names.length === 0) {
    await store.removePool();
    return null;
  }
  const view = viewOfPool(record, state, seen.nowMs);
  const isBusy = members.some((one) => !draft.isWarm(one) && draft.ageOf(one) < doubtMsMax);
  return {
    runs: dueRuns(draft, (member) => memberSpec(setup, revision!, member)),
    summary: poolSummary(view), details: detailsOf(view),
    waitMs: Math.min(msOf(pool.settings.every), isBusy ? busyEveryMs : Infinity),
  };
}

export async function checkPool(
  parts: PoolParts, client: Client, name: string, signal: AbortSignal,
): Promise<PoolPass> {
  const read = () => readRecord<Pool>(parts.ledger, 'pool', name);
  for (let record = await read(); record !== undefined; record = await read()) {
    signal.throwIfAborted();
    const result = await pass(parts, client, record, signal).catch((error: unknown) => {
      if (error instanceof Overtaken) return null;
      throw error;
    });
    if (result !== null) return result;
  }
  await unschedulePool(client, name);
  // A pool that was created meanwhile has still found the schedule.
  if (await read() !== undefined) await schedulePool(client, name);
  return { runs: [], summary: 'deleted', details: 'The pool is deleted.', waitMs: null };
}

export const poolActivities = (parts: PoolParts, client: Client): PoolActivities =>
  codedActivities<PoolActivities>({
    checkPool: ({ name }) => withHeartbeat((signal) => checkPool(parts, client, name, signal)),
  });
