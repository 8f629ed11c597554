/** Filtered reads give the answers of whole ones, and long work does not hold up renewals. */
import { generateKeyPairSync } from 'node:crypto';
import fc from 'fast-check';
import { pino } from 'pino';
import { expect, it } from 'vitest';
import { vmQueries } from '../../client/ledger/vm-queries.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { MigrationId } from '../../contracts/identity.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import { gib } from '../../contracts/units.ts';
import { addressKeys, hostKey, nameKey, type VmKey } from '../../contracts/vm-index/query.ts';
import { sampleFacts, sampleHost, sampleSpec, sampleVm } from '../../lab/bench/scale/samples.ts';
import { readFleetAround } from '../../placement/fleet-reads.ts';
import { placementHosts, placementVm } from '../../placement/fleet.ts';
import { placeVms } from '../../placement/place.ts';
import { encodeCheckpointInTurns } from '../../runners/group/ledger-log/checkpoint-slices.ts';
import { loadLog } from '../../runners/group/ledger-log/durable-log.ts';
import { encodeCheckpoint } from '../../runners/group/ledger-log/log-format.ts';
import { LedgerCore } from '../../runners/ledger/core.ts';
import { selectVms } from '../../runners/ledger/vm-reads.ts';
import { openLocalLedger } from '../../runners/testing/local-ledger.ts';
import { memoryStorage } from '../../runners/testing/memory-storage.ts';

const control = { role: 'control', name: 'control' } as const;
const publicKeyPem = String(generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'pem' }));
const joins = [0, 1, 2, 3].map((number): LedgerEvent =>
  ({ kind: 'join-host', publicKeyPem, facts: { ...sampleFacts(sampleHost(number)), memoryBytes: 24 * gib } }));
const create = (number: number, more = {}, host = number % 4): LedgerEvent =>
  ({ kind: 'create', vm: sampleVm(number), host: sampleHost(host), spec: { ...sampleSpec(number), ...more } });

async function openWith(vmCount: number) {
  const local = await openLocalLedger({ dir: null });
  const ledger = local.as(control);
  await ledger.propose([...joins, ...Array.from({ length: vmCount }, (_, at) => create(at, { placement: {} }))]);
  return { ledger, core: local.core };
}

const anyEvent = fc.record({
  number: fc.nat(11), host: fc.nat(3), kind: fc.nat(7), app: fc.constantFrom('a', 'b', 'c'), size: fc.integer({ min: 1, max: 4 }),
  rules: fc.subarray(['spare', 'apart app=a', 'together app=b', 'prefer apart app=c'], { maxLength: 2 }),
}).map(({ number, host, kind, app, size, rules }): LedgerEvent => {
  const [vm, to] = [sampleVm(number), sampleHost(host)];
  return ([
    { kind: 'desire', vm, epoch: 1, desired: 'running' }, { kind: 'delete', vm, epoch: 1 },
    { kind: 'failover', vm, epoch: 1, to, fenceProof: 'off' }, { kind: 'label-vm', vm, labels: { app }, placement: { rules } },
    { kind: 'prepare', vm, epoch: 1, target: to, migration: `migrate/${vm}/r` as MigrationId, postCopyAllowed: false, commitDelegated: true },
  ] satisfies LedgerEvent[])[kind] ?? create(number, { labels: { app }, placement: { rules }, memoryBytes: size * gib }, host);
});

it('decides alike in one batch and one by one, and places VMs as with all entries', async () => {
  await fc.assert(fc.asyncProperty(fc.array(anyEvent, { minLength: 40, maxLength: 60 }), async (events) => {
    const [{ ledger }, batched] = [await openWith(0), await openWith(0)];
    const accepted = [];
    for (const event of events) accepted.push((await ledger.propose([event]))[0]?.accepted);
    const verdicts = await Promise.all(events.map((event) => batched.ledger.propose([event])));
    expect(verdicts.map(([verdict]) => verdict?.accepted)).toEqual(accepted);
    const [hosts, all] = [await ledger.listHosts(), await ledger.listVms()];
    for (const key of [...hosts.map(({ facts }) => hostKey(facts.name)), ...all.map(({ vm }) => nameKey(vm))]) {
      const vms = (await ledger.listVms({ keys: [key] })).map(placementVm);
      const fleet = await readFleetAround(ledger, [key]);
      const movesOn = (...input: Parameters<typeof placementHosts>) =>
        placeVms({ vms, hosts: placementHosts(...input), targets: null }).moves;
      expect(movesOn(fleet.hosts, fleet.entries)).toEqual(movesOn(hosts, all));
    }
  }), { numRuns: 30 });
});

it('reads only the VMs that are asked for, and no user data in summaries', async () => {
  const { ledger } = await openWith(40);
  expect((await readFleetAround(ledger, [hostKey('h1')])).entries).toHaveLength(10);
  expect(await ledger.listVms({ keys: addressKeys([{ address: '10.0.0.7/24' }]) })).toMatchObject([{ vm: 'vm-7' }]);
  expect(JSON.stringify(await ledger.listVms({ form: 'summary' }))).not.toContain('ssh-rsa');
  await ledger.propose([{ kind: 'delete', vm: sampleVm(7), epoch: 1 }]);
  expect(await ledger.listVms({ keys: [nameKey('vm-7')] })).toEqual([]);
});

it.each([
  ['2001:db8::10/64', '2001:0DB8:0:0:0:0:0:0010/48'], ['::ffff:192.0.2.1/96', '::ffff:c000:201/96'],
])('gives %s and %s one key', (one, other) => {
  expect(addressKeys([{ address: one }])).toEqual(addressKeys([{ address: other }]));
});

it('gets the same VMs from a ledger that knows no filters, or not that key', async () => {
  const { ledger, core } = await openWith(12);
  const older = vmQueries(async ({ op }) => {
    if (op === 'list-vms' || op === 'list-hosts') return [...op === 'list-vms' ? core.listVms() : core.listHosts()];
    throw new CodedError('ownership/outdated', op);
  });
  expect((await older.listVms({ keys: [hostKey('h1')] })).map(({ vm }) => vm)).toEqual(['vm-1', 'vm-5', 'vm-9']);
  const freeBytes = async (source: typeof older) => {
    const { hosts, entries } = await readFleetAround(source, [hostKey('h1')]);
    return placementHosts(hosts, entries).map(({ stoppedBytes }) => stoppedBytes);
  };
  expect(await freeBytes(older)).toEqual(await freeBytes(ledger));
  expect(() => selectVms(core, ['colour:red'])).toThrow('ownership/outdated');
});

it('splits a query with more keys than fit a frame', async () => {
  const { core } = await openWith(3);
  const counts: number[] = [];
  const { listVms } = vmQueries(async (request) => {
    const keys = request.op === 'select-vms' ? request.keys ?? [] : [];
    counts.push(keys.length);
    return [...selectVms(core, keys)];
  });
  const keys: VmKey[] = [...Array.from({ length: 600 }, (_, at) => nameKey(sampleVm(at))), hostKey('h1')];
  expect(await listVms({ keys })).toHaveLength(3);
  expect(counts).toEqual([500, 101]);
});

it('encodes the same checkpoint in slices, with turns between them', async () => {
  const stored = (await openWith(400)).core.state.store();
  let hadTurn = false;
  setImmediate(() => { hadTurn = true; });
  expect((await encodeCheckpointInTurns(stored)).equals(encodeCheckpoint(stored))).toBe(true);
  expect(hadTurn).toBe(true);
});

it('renews leases and decides while a checkpoint is being written', async () => {
  const [disk, written] = [memoryStorage(), Promise.withResolvers<void>()];
  const writeWhole: typeof disk.writeWhole = async (name, bytes) => {
    if (name.startsWith('checkpoint')) await written.promise;
    return disk.writeWhole(name, bytes);
  };
  const core = await LedgerCore.open(
    { storage: { ...disk, writeWhole }, logger: pino({ level: 'silent' }), segmentBytesMax: 1_000 });
  await core.propose([...joins, create(0)], control);
  expect(await core.propose([{ kind: 'renew', vm: sampleVm(0), epoch: 1 }], { role: 'host', name: 'h0' }))
    .toMatchObject([{ accepted: true }]);
  await core.propose([create(1)], control);
  expect(await loadLog(disk, 0)).toMatchObject({ checkpoint: null, state: { index: 6 } });
  written.resolve();
  await core.close();
  expect(await loadLog(disk, 0)).toMatchObject({ lineCount: 1, state: { index: 6 } });
});
