/** The volume server fetches permits itself, from a Raft group, for hosts that bring none. */
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Identity } from '../../contracts/identity.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import { LedgerProcesses } from '../../lab/histories/ledger-processes.ts';
import type { TlsMaterial } from '../../lib/pki/tls.ts';
import { retryOnError } from '../../lib/poll.ts';
import { asHost, control, hostA, hostB, joinHost, must, spec, vm } from '../support/ledger-fixtures.ts';
import { store, VolumeBench } from '../support/volume-bench.ts';

const a = asHost(hostA);
const b = asHost(hostB);
const all = ['view', 'open', 'raise'];
const soon = { timeout: 30_000, interval: 300 };

test('access follows a failover and a delete, across a change of leader', async () => {
  const ids = [1, 2, 3];
  const ledgers = await LedgerProcesses.prepare(ids);
  onTestFinished(() => ledgers.end());
  for (const id of ids) await ledgers.configure(id, ids);
  await Promise.all(ids.map((id) => ledgers.start(id)));
  const propose = async (from: Identity, event: LedgerEvent): Promise<void> => {
    const client = await ledgers.clientOf(from);
    await must(retryOnError(() => client.propose([event]), { timeoutMs: soon.timeout }));
  };
  const files = new Map<Identity, TlsMaterial>();
  for (const one of [a, b, store]) files.set(one, (await ledgers.credentialsOf(one)).tls);
  const [first, ...others] = ledgers.places;
  const bench = await VolumeBench.start({
    files: (identity) => files.get(identity)!, ledger: { ...first, others },
    revokedPath: join(ledgers.dir, 'ca/revoked.json'),
  });
  for (const host of [hostA, hostB]) await propose(asHost(host), joinHost(host));
  await propose(control, { kind: 'create', vm, host: hostA, spec: spec({ disks: bench.disks }) });
  await bench.request(a, 'raise', 1);
  expect(await bench.rightsOf(b, 1)).toEqual(all);
  await bench.startUpdater();
  await expect.poll(() => bench.rightsOf(b, 1), soon).toEqual([]);
  expect(await bench.writes(a, 1)).toBe(true);

  await ledgers.kill((await ledgers.decider())!);
  await propose(control, { kind: 'failover', vm, epoch: 1, to: hostB, fenceProof: 'powered off' });
  await expect.poll(() => bench.rightsOf(a, 1), soon).toEqual([]);
  expect(await bench.request(b, 'raise', 2)).not.toBeNull();
  expect(await bench.writes(b, 2)).toBe(true);

  await propose(control, { kind: 'delete', vm, epoch: 2 });
  await expect.poll(() => bench.rightsOf(b, 2), soon).toEqual([]);
});
