import { expect, it } from 'vitest';
import { failureReport } from '../failures.ts';
import { runWithoutRefused } from './partial-recovery.ts';

/** Places the VMs in their order on a host with 10 GiB, and returns those that were recovered. */
async function recover(sizes: Record<string, number>, inseparable: string[][]) {
  const plan = { name: 'lost', vms: Object.keys(sizes).map((name) => ({ name })) } as never;
  const { outcomes, leftOut } = await runWithoutRefused({ plans: [plan], leftOut: [], inseparable }, async ({ vms }) => {
    let free = 10;
    const rows = vms.map(({ name: vm }) => {
      if (sizes[vm]! > free) return { vm, host: null, failure: failureReport('preflight/memory', 'no room') };
      free -= sizes[vm]!;
      return { vm, host: 'h1', failure: null };
    });
    const state = rows.some(({ failure }) => failure) ? 'unchanged' : 'healthy';
    return { failure: null, rows: rows.map((row) => ({ ...row, state })) } as never;
  });
  const { rows } = outcomes[0]!;
  expect([...rows, ...leftOut].map(({ vm }) => vm).sort()).toEqual(Object.keys(sizes).sort());
  return rows.filter(({ state }) => state === 'healthy').map(({ vm }) => vm);
}

it('gives the room of a dropped group to other VMs and groups', async () => {
  expect(await recover({ a: 8, b: 8, c: 4 }, [['a', 'b']])).toEqual(['c']);
  expect(await recover({ a: 8, b: 8, c: 1, d: 4 }, [['a', 'b'], ['c', 'd']])).toEqual(['c', 'd']);
});

it('recovers what fits when more groups are refused than it has runs', async () => {
  const groups = Array.from({ length: 20 }, (_, n) => [`a${n}`, `b${n}`]);
  expect(await recover({ ...Object.fromEntries(groups.flat().map((vm) => [vm, 8])), c: 2 }, groups)).toEqual(['c']);
});
