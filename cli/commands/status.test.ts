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

it("gives the backup's age and place, and exits with 9 when it or its copy is a day old", () => {
  const hourMs = 3_600_000;
  const copy = { kind: 'host', name: 'h2', location: '', isOffMachine: true } as const;
  const aged = (hours: number, copies: (typeof copy)[] = []) => ({ name: 'n', takenAtMs: -hours * hourMs, bytes: 1, copies });
  const shown = (newest: ReturnType<typeof aged>, newestOffMachine: typeof newest | null) => {
    const backup = { version: 1 as const, host: 'h1', cluster: '', keyId: '', ledgerIndex: 1, warnings: [], newest, newestOffMachine };
    const { exitCode, lines } = statusResult({ parts: [], hosts: [], vms: [], migrations: [], certificates: [], backup }, 0);
    return [exitCode, lines.find((line) => line.startsWith('backup'))?.replace(/; a restore.*/, '')];
  };
  expect(shown(aged(1), null)).toEqual([0, 'backup: 60 min old, only on h1']);
  expect(shown(aged(3, [copy]), aged(3, [copy]))).toEqual([0, 'backup: 3 h old, copied to h2']);
  expect(shown(aged(0), aged(30, [copy]))).toEqual([9, 'backup: 0 min old, only on h1; the copy on h2 is 30 h old']);
  expect(shown(aged(25), null)[0]).toBe(9);
});
