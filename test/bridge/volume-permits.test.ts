/** Which hosts a real gate admits, by the permits of a real ledger. */
import { spawnSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connectLedger } from '../../client/ledger/client.ts';
import { firstEpochOf } from '../../contracts/epoch.ts';
import { hostName, siteVm, type Identity, type SiteName } from '../../contracts/identity.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { Ledger, LedgerEvent } from '../../contracts/ownership.ts';
import { volumeProgram } from '../../lab/volumes.ts';
import { createAuthority, issueCertificate, rotateCertificate } from '../../lib/pki/certificates.ts';
import { revokeCertificates } from '../../lib/pki/revocation.ts';
import { serveTls } from '../../lib/rpc/tls-server.ts';
import { PermitCourier } from '../../runners/gates/permit-courier.ts';
import { fence } from '../../runners/ownership/restore/events.ts';
import { directoryStorage } from '../../runners/group/ledger-log/log-storage.ts';
import type { HostContext } from '../../runners/host/host-context.ts';
import { CrossSiteSteps } from '../../runners/host/incoming/cross-site-steps.ts';
import { proposeArrival } from '../../runners/host/migration/ledger-steps.ts';
import { LedgerCore } from '../../runners/ledger/core.ts';
import { serveLedger } from '../../runners/ledger/server.ts';
import { PermitSigner } from '../../runners/ledger/volume-permits.ts';
import type { VmRecord } from '../../runners/ownership/state.ts';
import { describeWith } from '../support/lab-needs.ts';
import {
  asHost, control, hostA, hostB, hostKey, moveId, must, record, runningVm, servedLedger, silent,
  joinHost, spec, vm, vmm,
} from '../support/ledger-fixtures.ts';
import { store, VolumeBench } from '../support/volume-bench.ts';

const missing = [
  ...(existsSync(volumeProgram) ? [] : ['novacron-volume is not built']),
  ...(spawnSync('qemu-storage-daemon', ['--version']).status === 0 ? [] : ['qemu-storage-daemon']),
];
const a = asHost(hostA);
const b = asHost(hostB);
const stranger = asHost(hostName('shop-12'));
const ledgerIdentity: Identity = { role: 'ledger', name: 'ledger' };
const all = ['view', 'open', 'raise'];
const soon = { timeout: 15_000 };
const move = { vm, migration: moveId('first'), epoch: 1 };
const prepare = { kind: 'prepare', ...move, target: hostB, postCopyAllowed: false, commitDelegated: true } as const;
const failover = { kind: 'failover', vm, epoch: 1, to: hostB, fenceProof: 'powered off' } as const;
const stop = { kind: 'desire', vm, epoch: 1, desired: 'stopped' } as const;

/** The VM runs on host A, and the gate has seen nothing yet. */
async function setUp() {
  const ledger = await servedLedger([a, b, stranger, control, store]);
  onTestFinished(() => ledger.close());
  const bench = await VolumeBench.start({
    files: ledger.files, revokedPath: join(ledger.dir, 'ca/revoked.json'),
    ledger: { address: '127.0.0.1', port: ledger.server.port },
  });
  await runningVm(ledger, { disks: bench.disks });
  const permitFor = async (host: Identity): Promise<string> => (await ledger.as(host).readVm(vm))!.volumePermit!;
  return {
    ledger, bench, permitFor,
    decide: (...events: LedgerEvent[]) => must(ledger.as(control).propose(events)),
    deliver: (host: Identity, permit: string) => bench.gates(host).deliver(vm, bench.volume, permit),
    raise: async (host: Identity, epoch: number, permit?: string) =>
      bench.gates(host).raise(vm, bench.volume, epoch, permit ?? await permitFor(host)),
    courierOf: (host: Identity, used = [{ vm, volume: bench.volume }]) => new PermitCourier({
      ledger: ledger.as(host) as Ledger & LedgerKeeping, gates: bench.gates(host), log: silent,
      volumes: async () => used,
    }),
  };
}

describeWith('permits at the gate of a shared volume', missing, () => {
  it('admit the owner and no other host, even with the owner\'s permit', async () => {
    const { bench, raise, permitFor } = await setUp();
    await raise(a, 1);
    expect(await bench.writes(a, 1)).toBe(true);
    expect(await bench.writes(stranger, 1)).toBe(false);
    for (const other of [stranger, b, store]) expect(await bench.rightsOf(other, 1)).toEqual([]);
    await expect(raise(stranger, 1, await permitFor(a))).rejects.toMatchObject({ code: 'ownership/refused' });
    for (const host of [stranger, a]) expect(await bench.request(host, 'raise', 99)).toBeNull();
    expect(await bench.rightsOf(a, 1)).toEqual(all);
  });

  it('reach no other export of the NBD server', async () => {
    const { bench, raise } = await setUp();
    await raise(a, 1);
    expect(await bench.writes(a, 1, 'other')).toBe(false);
  });

  it('count only if a ledger of this authority signed them for this volume', async () => {
    const { ledger, bench, raise, deliver, permitFor } = await setUp();
    await raise(a, 1);
    const real = ledger.core.state.vm(vm)!;
    const claimed: VmRecord = { ...real, entry: { ...real.entry, epoch: 2, owner: hostB } };
    const elsewhere = { dir: join(ledger.dir, 'other-ca'), nowMs: Date.now() };
    await createAuthority(elsewhere);
    const foreign = await issueCertificate({ ...elsewhere, identity: ledgerIdentity, addresses: [] });
    for (const files of [ledger.files(b), foreign]) {
      expect(await deliver(b, new PermitSigner(files, silent).permitOf(claimed)!.text)).toMatch(/no valid ledger/);
    }
    const edited = (await permitFor(a)).replace('1 0 host-a', '2 0 host-b');
    await expect(raise(b, 2, edited)).rejects.toThrow(/no valid ledger/);
    for (const text of ['', 'a b', 'a ! !']) expect(await deliver(b, text)).toMatch(/malformed/);
    expect(await bench.gates(a).deliver('other' as typeof vm, { ...bench.volume, name: 'other' }, await permitFor(a)))
      .toMatch(/not for store\/other/);
    expect(await bench.rightsOf(b, 2)).toEqual([]);
  });

  it('let a target read until the abort, which its old permit does not undo', async () => {
    const { bench, raise, decide, deliver, permitFor, courierOf } = await setUp();
    await raise(a, 1);
    const writer = await bench.request(a, 'open', 1);
    await decide(prepare);
    const permit = await permitFor(b);
    await deliver(b, permit);
    expect(await bench.rightsOf(b, 1)).toEqual(['view']);
    await expect(raise(b, 2)).rejects.toThrow(/no permit/);
    const reader = await bench.request(b, 'view');
    await decide({ kind: 'abort', ...move, reason: 'cancelled' });
    await courierOf(a).round();
    await expect.poll(() => reader?.destroyed, soon).toBe(true);
    await deliver(b, permit);
    expect(await bench.rightsOf(b, 1)).toEqual([]);
    expect(writer?.destroyed).toBe(false);
  });

  it('come with the answer to Commit, and follow a revert', async () => {
    const { ledger, bench, raise, decide } = await setUp();
    await raise(a, 1);
    await decide(prepare);
    const signed = (host: string) => record({ ...move, ioSequence: [] }, hostKey(host).privateKey);
    await must(ledger.as(a).propose([{ kind: 'quiesced', ...move, record: signed(hostA) }]));
    const committed = await must(ledger.as(b).propose(
      [{ kind: 'ready', ...move, record: signed(hostB) }, { kind: 'commit', ...move }]));
    await bench.gates(b).raise(vm, bench.volume, 2, committed?.volumePermit);
    expect(await bench.rightsOf(b, 2)).toEqual(all);
    expect(await bench.rightsOf(a, 2)).toEqual([]);
    await decide({ kind: 'revert', ...move, epoch: 2, reason: 'the target died' });
    await raise(a, 3);
    expect(await bench.rightsOf(b, 3)).toEqual([]);
  });

  it('end with the VM, and pass to a new one of its name only if that has the volume', async () => {
    const { bench, raise, decide, deliver, permitFor, courierOf } = await setUp();
    await raise(a, 1);
    const old = await permitFor(a);
    const used = [{ vm, volume: bench.volume }];
    const courier = courierOf(a, used);
    await courier.round();
    await decide(stop, { kind: 'delete', vm, epoch: 1 });
    used.pop();
    await courier.round();
    await deliver(a, old);
    expect(await bench.rightsOf(a, 1)).toEqual([]);
    const disks = bench.disks.map((disk) => ({ ...disk, volume: { ...bench.volume, name: 'third' } }));
    await decide({ kind: 'create', vm, host: hostB, spec: spec({ disks }) });
    await expect(raise(b, 2)).rejects.toThrow(/not for store\/data/);
    await decide({ kind: 'delete', vm, epoch: 2 }, { kind: 'create', vm, host: hostB, spec: spec({ disks: bench.disks }) });
    await raise(b, 3);
    expect(await bench.rightsOf(a, 3)).toEqual([]);
  });

  it('survive new certificates, and a restart of the gate without the ledger', async () => {
    const { ledger, bench, raise, decide, deliver, permitFor } = await setUp();
    await raise(a, 1);
    await decide(failover);
    const ofOldKey = await permitFor(b);
    const authority = { dir: join(ledger.dir, 'ca'), nowMs: Date.now() };
    const { serial } = await rotateCertificate({ ...authority, identity: ledgerIdentity });
    const ofNewKey = await permitFor(b);
    await ledger.stop();
    await rotateCertificate({ ...authority, identity: a });
    await revokeCertificates({ ...authority, of: { identity: 'ledger/ledger' }, except: [serial], reason: 'rotated' });
    await bench.restartGate();
    expect(await deliver(b, ofOldKey)).toMatch(/revoked/i);
    expect(await bench.writes(a, 1)).toBe(true);
    expect(await bench.rightsOf(b, 1)).toEqual([]);
    await raise(b, 2, ofNewKey);
    expect(await bench.rightsOf(a, 2)).toEqual([]);
  });

  it('pass from the ledger of one site to that of another', async () => {
    const { ledger, bench, raise, decide, courierOf } = await setUp();
    const { revoked } = ledger;
    const of = siteVm('west' as SiteName, vm);
    const shared = spec({ disks: bench.disks, failover: 'automatic' });
    const epoch = firstEpochOf(1);
    await decide(stop, { kind: 'delete', vm, epoch: 1 },
      { kind: 'create', vm, host: hostA, spec: shared, site: { vm: of, epoch: 1 } },
      { kind: 'desire', vm, epoch, desired: 'running' });
    await must(ledger.as(a).propose([{ kind: 'started', vm, epoch, incarnation: vmm(2), imageStamp: null }]));
    await raise(a, epoch);

    const core = await LedgerCore.open({ storage: await directoryStorage(join(ledger.dir, 'east')), logger: silent });
    const address = '127.0.0.1';
    const server = await serveLedger({ core, address, port: 0, tls: ledger.files(ledgerIdentity), revoked, logger: silent });
    const east = connectLedger({ address, port: server.port, tls: ledger.files(b), revoked });
    onTestFinished(async () => {
      for (const part of [east, server, core]) await part.close();
    });
    await must(core.propose([{ kind: 'expect', vm, of, spec: shared }], control));
    await must(east.propose([joinHost(hostB), { ...prepare, epoch: 0, siteEpoch: 1 }]));
    expect(await east.volumePermits([{ vm, known: null }]), 'a host cannot permit itself').toEqual([null]);

    // No runner is at that port, so the step fails after the source has done its part.
    const far = { site: 'east' as SiteName, address, port: server.port };
    await decide({ ...prepare, epoch, far });
    const source = new CrossSiteSteps().join({} as never, {
      world: { ledger: ledger.as(a) }, config: { tls: ledger.files(a) }, revoked, volumes: { gates: bench.gates(a) },
    } as unknown as HostContext);
    const relay = (change = {}) =>
      source.prepareTarget({ ...move, far, source: hostA, target: hostB, ...change } as never, {} as never);
    await expect(relay({ migration: moveId('ended') })).rejects.toMatchObject({ code: 'migration/torn' });
    await expect(relay({ source: 'former-owner' })).rejects.toMatchObject({ code: 'ownership/refused' });
    expect(await bench.rightsOf(b, epoch)).toEqual([]);
    await expect(relay()).rejects.toThrow(/host-b/);
    expect(await bench.rightsOf(b, epoch)).toEqual(['view']);

    const arrived = proposeArrival({ ledger: east, sleep: async () => {} }, {
      kind: 'ready', ...move, record: record({ ...move, ioSequence: [] }, hostKey(hostB).privateKey),
      arrival: { incarnation: vmm(3), quiesced: Buffer.alloc(64).toString('base64') },
    });
    await expect.poll(() => core.readVm(vm)?.arrival, soon).toBeDefined();
    await must(core.propose([{ kind: 'given', vm, epoch: 0, site: { vm: of, epoch: 2 } }], ledgerIdentity));
    await bench.gates(b).raise(vm, bench.volume, firstEpochOf(2), (await arrived).entry?.volumePermit);
    await courierOf(a).round();
    expect(await bench.rightsOf(b, firstEpochOf(2))).toEqual(all);
    expect(await bench.rightsOf(a, firstEpochOf(2))).toEqual([]);
  });

  it('are withheld by a ledger that cannot know where the VM runs', async () => {
    const { ledger, bench, raise, deliver } = await setUp();
    await raise(a, 1);
    const signer = new PermitSigner(ledger.files(ledgerIdentity), silent);
    const permitOf = (of: VmRecord, change: Partial<VmRecord['entry']>) =>
      signer.permitOf({ ...of, entry: { ...of.entry, ...change } })?.text;
    const arriving = { owner: null, phase: 'preparing', target: hostB } as const;
    const real = ledger.core.state.vm(vm)!;
    expect(permitOf(real, { ...arriving, diskHolder: null })).toBeUndefined();
    expect(await deliver(b, permitOf(real, arriving)!)).toBeNull();
    expect(await bench.rightsOf(b, 1)).toEqual([]);
    const restored = fence(real, Date.now()).vm;
    expect(permitOf(restored, {})).toBeUndefined();
    await raise(a, restored.entry.epoch, permitOf(restored, { desired: 'running' }));
    expect(await bench.writes(a, restored.entry.epoch)).toBe(true);
  });

  it('close a volume of release 0.2.0 when its owner brings one, and keep its link', async () => {
    const { bench, courierOf } = await setUp();
    writeFileSync(join(bench.folder, 'data.epoch'), '1\n');
    await bench.restartGate();
    const writer = await bench.request(a, 'open', 1);
    const ofOther = courierOf(b);
    await ofOther.round();
    expect(ofOther.unconfirmedCount).toBe(1);
    const unwanted = await bench.request(stranger, 'open', 1);
    const ofOwner = courierOf(a);
    await ofOwner.round();
    expect(ofOwner.unconfirmedCount).toBe(0);
    await expect.poll(() => unwanted?.destroyed, soon).toBe(true);
    expect(await bench.rightsOf(stranger, 1)).toEqual([]);
    expect(writer?.destroyed).toBe(false);
  });

  it('are dropped if an older gate has raised the epoch since, and never guessed', async () => {
    const { bench, raise } = await setUp();
    await raise(a, 1);
    writeFileSync(join(bench.folder, 'data.epoch'), '2\n');
    await bench.restartGate();
    expect(await bench.writes(b, 2)).toBe(true);
    writeFileSync(join(bench.folder, 'data.permit'), 'damaged');
    await expect(bench.restartGate()).rejects.toThrow(/ended with 1/);
  });

  it('can be required from the start', async () => {
    const { bench, raise } = await setUp();
    await bench.restartGate({ requirePermits: true });
    expect(await bench.rightsOf(stranger, 0)).toEqual([]);
    await raise(a, 1);
    expect(await bench.rightsOf(a, 1)).toEqual(all);
  });

  it('cost no second request in a switchover at a gate that hangs up on them', async () => {
    const { ledger, bench, permitFor } = await setUp();
    await bench.stopGate();
    const hellos: string[] = [];
    const oldGate = await serveTls({
      ...bench.volume.server, tls: ledger.files(store), revoked: ledger.revoked, logger: silent,
      expected: [], protocols: new Map([['novacron-lane/1', [a]]]),
      serve: (socket) => void socket.once('data', (framed: Buffer) => {
        const hello = framed.toString('utf8', 2);
        hellos.push(hello);
        socket.end(hello.includes('\n') ? '\u0001' : '\u0001ok 1\n');
      }),
    });
    onTestFinished(() => oldGate.close());
    const gates = bench.gates(a);
    expect(await gates.deliver(vm, bench.volume, await permitFor(a))).toMatch(/admits any host/);
    await gates.raise(vm, bench.volume, 1, await permitFor(a));
    expect(hellos.slice(2)).toEqual([`novacron-volume/1 raise ${vm} data 1`]);
  });
});
