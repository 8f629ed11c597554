import { expect, test } from 'vitest';
import { failureReport } from '../../contracts/failures.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import type { ReplicationStatus } from '../../contracts/recovery/protection.ts';
import { readReplication } from '../host-status/replication.ts';
import type { Explanation } from './explain.ts';
import { withReplication } from './replication-text.ts';

const entries = [
  { vm: 'db', owner: 'h1', protection: { repository: 'offsite', rpoMs: 5_000 } }, { vm: 'web', owner: 'h1' },
] as VmEntry[];
const unreported = { ledger: async () => ({ readReports: async () => [] }), temporal: async () => null };
const running: Explanation =
  { state: 'db runs', waitsFor: null, on: null, sinceMs: null, because: [], nextCommand: null };

test('a host that cannot be asked makes the state unknown, not healthy', async () => {
  const rows = await readReplication(unreported, entries);
  expect(rows.flatMap((row) => withReplication(running, row).because))
    .toEqual([expect.stringMatching(/offsite.*unknown: no answer from h1; newest point unknown/)]);
});

test('a missed RPO is the wait of a VM that waits for nothing else', async () => {
  const status = {
    ...(await readReplication(unreported, entries))[0], state: 'failing', pointAgeMs: 60_000,
    failure: failureReport('repository/unreachable', 'refused'), missed: { sinceMs: 0, reason: 'no store' },
  } as ReplicationStatus;
  expect(withReplication(running, status)).toMatchObject({
    waitsFor: 'its next recovery point', on: 'offsite', sinceMs: 0,
    because: expect.arrayContaining(['RPO missed since 1970-01-01T00:00:00.000Z: no store']),
  });
  expect(withReplication({ ...running, waitsFor: 'its migration' }, status).waitsFor).toBe('its migration');
});
