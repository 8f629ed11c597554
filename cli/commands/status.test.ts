import { expect, it } from 'vitest';
import { readReplication } from '../../client/host-status/replication.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { statusResult } from './status.ts';

const unreported = { ledger: async () => ({ readReports: async () => [] }), temporal: async () => null };

it('exits with 9 while a VM misses its RPO, unless a part is down', async () => {
  const rows = await readReplication(
    unreported, [{ vm: 'db', owner: 'h1', protection: { repository: 'offsite', rpoMs: 5_000 } }] as VmEntry[]);
  const resultOf = (missed: { sinceMs: number; reason: string } | null, problem: string | null = null) => statusResult({
    parts: [{ name: 'ledger', address: null, problem }], hosts: [], vms: [], migrations: [], certificates: [],
    replication: rows.map((row) => ({ ...row, state: 'replicating', missed })),
  }, 0);
  const missed = { sinceMs: 0, reason: 'no store' };
  expect([resultOf(null), resultOf(missed), resultOf(missed, 'closed')].map(({ exitCode }) => exitCode)).toEqual([0, 9, 6]);
  expect(resultOf(missed).lines).toContain('db misses its RPO: see `novacron why db`');
});
