/** What a ledger shows of who owns a VM: the same to everybody, for operators only. */
import { createHash } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { Identity } from '../../contracts/identity.ts';
import type { LedgerKeeping, OwnerProof } from '../../contracts/ledger-group.ts';
import { openLedger } from '../../client/ledger/client.ts';
import { LedgerState } from '../../runners/ownership/state.ts';
import { asHost, control, hostA, hostB, must, runningVm, servedLedger, vm,
} from '../support/ledger-fixtures.ts';
import type { ServedLedger } from '../support/ledger-fixtures.ts';

const operator: Identity = { role: 'operator', name: 'ada' };
const others: readonly Identity[] = [control, asHost(hostA), { role: 'lab', name: 'lab' }];
let ledger: ServedLedger;
beforeAll(async () => {
  ledger = await servedLedger([operator, asHost(hostB), ...others]);
  await runningVm(ledger, { failover: 'automatic' });
}, 60_000);
afterAll(() => ledger.close());

async function ask<T>(identity: Identity, question: (of: LedgerKeeping) => Promise<T>): Promise<T> {
  const client = await openLedger({ address: '127.0.0.1', port: ledger.server.port,
    tls: ledger.files(identity), revoked: ledger.revoked });
  return question(client).finally(() => client.close());
}
const prove = (identity = operator): Promise<OwnerProof | null> =>
  ask(identity, (one) => one.proveOwner(vm));

/** Written anew here: this is what others are told to compute. */
const sorted = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(sorted);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1))
    .map(([key, field]) => [key, sorted(field)]));
};

test('the lines and the digest are those of the log, also after a restart', async () => {
  const proof = await prove();
  // Two hosts joined; the VM was created, wished to run, and started.
  expect(proof).toMatchObject({ index: 5, line: 5, tenure: { line: 3 }, group: null,
    entry: { owner: hostA, epoch: 1, lastStarted: 1 }, lease: { outAfterMs: 13_120 } });
  expect(proof?.digest).toBe(createHash('sha256')
    .update(JSON.stringify(sorted(proof?.entry))).digest('hex'));
  await ledger.restart();
  const { lease: _, ...again } = await prove() ?? {};
  expect(proof).toMatchObject(again);
  await must(ledger.as(control).propose([{ kind: 'desire', vm, epoch: 1, desired: 'stopped' }]));
  expect(await prove()).toMatchObject({ line: 6, tenure: { line: 3 } });
}, 30_000);

test.each(others)('$role gets none', async (identity) => {
  await expect(prove(identity)).rejects.toMatchObject({ code: 'ownership/role' });
}, 30_000);

test('a ledger that is alone has nobody to decide in its place', async () => {
  await expect(ask(control, (one) => one.transferLead(1)))
    .rejects.toMatchObject({ code: 'ownership/role' });
  await expect(ask(operator, (one) => one.transferLead(1)))
    .rejects.toMatchObject({ code: 'input/invalid' });
}, 30_000);

test('no line is named that did not make the entry: in an older checkpoint none, then the next one', () => {
  const { state } = ledger.core;
  const { provenance: _, ...older } = state.store();
  const restored = LedgerState.restore(older, 0);
  expect(restored.provenance.get(vm)).toBeUndefined();
  const record = restored.vm(vm) ?? null;
  restored.apply({ vm: record, host: null, ended: null });
  expect(restored.provenance.get(vm)).toEqual({ line: state.index + 1, tenure: null });
});
