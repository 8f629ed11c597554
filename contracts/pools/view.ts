/** A pool as commands, the API and metrics show it. Pure. */
import { z } from 'zod';
import type { LedgerRecord } from '../api/records.ts';
import { firstState, inPhase, memberPhases, overdueMs, poolSettings } from './pool.ts';
import type { Pool, PoolState } from './pool.ts';
import { poolScheduleId } from './reconciliation.ts';

export const poolView = z.object({
  name: z.string(), settings: poolSettings,
  state: z.string()
    .describe('pending, steady, resizing, updating, rolling-back, paused, deleting or stuck'),
  problems: z.array(z.string()).describe('Why it is stuck'),
  size: z.int().describe('How many members it should have now'), servingCount: z.int(),
  load: z.number().nullable().describe('For each member that serves; null without data'),
  revision: z.string().nullable().describe('That of new members'),
  replacedCount: z.int(), checkedAtMs: z.number().nullable(),
  members: z.array(z.object({
    vm: z.string(), phase: z.string().describe(memberPhases.join(', ')), sinceMs: z.number(),
    revision: z.string(), address: z.string().nullable(),
  }).meta({ id: 'PoolMember' })),
  events: z.array(z.object({ atMs: z.number(), text: z.string() }).meta({ id: 'PoolEvent' })),
}).meta({ id: 'Pool' });
export type PoolView = z.infer<typeof poolView>;

function stateOf({ mode, generation }: Pool, state: PoolState, isStuck: boolean): string {
  const { members, size, revision, rejected } = state;
  if (isStuck) return 'stuck';
  if (mode !== 'active') return mode;
  if (generation !== state.generation) return 'pending';
  if (members.some((one) => one.revision !== revision)) {
    return rejected === null ? 'updating' : 'rolling-back';
  }
  return members.length === size && inPhase(members, 'serving').length === size
    ? 'steady' : 'resizing';
}

function problemsOf(pool: Pool, state: PoolState, nowMs: number): string[] {
  const { checkedAtMs, generation, problems, dns } = state;
  if (nowMs - checkedAtMs > overdueMs) {
    return [`not reconciled since ${new Date(checkedAtMs).toISOString()}; check the control `
      + `worker and Temporal's schedule ${poolScheduleId(pool.name)}, which \`novacron pool retry ${
        pool.name}\` restores`];
  }
  // The user's latest change may have solved them.
  if (generation !== pool.generation) return [];
  return dns.problem === null ? [...problems] : [dns.problem, ...problems];
}

export function viewOfPool(
  { value: pool, changedAtMs }: LedgerRecord<Pool>, stored: PoolState | undefined, nowMs: number,
): PoolView {
  const state = stored ?? firstState(pool, changedAtMs);
  const { size, load, revision, replacedCount, members, events } = state;
  const problems = problemsOf(pool, state, nowMs);
  return {
    name: pool.name, settings: pool.settings, state: stateOf(pool, state, problems.length > 0),
    problems, size, servingCount: inPhase(members, 'serving').length, load, revision,
    replacedCount, checkedAtMs: stored?.checkedAtMs ?? null, events: [...events],
    members: members.map((one) => ({
      vm: one.vm, phase: one.phase, sinceMs: one.sinceMs, revision: one.revision,
      address: one.address ?? null,
    })).toSorted((a, b) => a.vm.localeCompare(b.vm, 'en', { numeric: true })),
  };
}

/** Takes all records of the kinds `pool` and `pool-state`. */
export function viewsOfPools(
  pools: readonly LedgerRecord[], states: readonly LedgerRecord[], nowMs: number,
): PoolView[] {
  const byName = new Map(states.map(({ name, value }) => [name, value as PoolState]));
  return pools.map((one) => viewOfPool(one as LedgerRecord<Pool>, byName.get(one.name), nowMs))
    .toSorted((a, b) => a.name.localeCompare(b.name));
}

export const poolSummary = ({ state, servingCount, size }: PoolView): string =>
  `${state}, ${servingCount} serving, ${size} wanted`;
