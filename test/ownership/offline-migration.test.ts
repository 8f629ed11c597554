/** Offline migration between two hosts in this process: real files, TLS, lanes and ledger, and no VMM. */
import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import {
  chmodSync, closeSync, existsSync, mkdirSync, openSync, readFileSync, readSync, rmSync, statSync, symlinkSync,
  writeFileSync, writeSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { HostName } from '../../contracts/identity.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { gib, mib } from '../../contracts/units.ts';
import { openMemoryEngine } from '../../runners/data-plane/memory-engine.ts';
import type { HostContext } from '../../runners/host/host-context.ts';
import { servePeerLinks } from '../../runners/host/migration/peer-link.ts';
import type { MigrationNote } from '../../runners/host/migration/ports.ts';
import { offlineProtocol } from '../../runners/host/offline/file-link.ts';
import { OfflineMigrations } from '../../runners/host/offline/offline-migrations.ts';
import { VmMutex } from '../../runners/host/vm/vm-mutex.ts';
import { VmOperations } from '../../runners/host/vm/vm-operations.ts';
import type { HypervisorConfig } from '../../runners/hypervisor/hypervisor-config.ts';
import { Hypervisor } from '../../runners/hypervisor/hypervisor.ts';
import { diskPath } from '../../runners/hypervisor/vm-directory.ts';
import { signTransferRecord } from '../../runners/ownership/signing.ts';
import {
  asHost, control, facts, hostA, hostB, hostKey, moveId, must, servedLedger, silent, spec, vm,
} from '../support/ledger-fixtures.ts';
import type { ServedLedger } from '../support/ledger-fixtures.ts';

const isRoot = process.getuid?.() === 0;
if (!isRoot) console.warn('skipped: offline migration needs root to give files to a VM\'s user');

const step = { version: 1, vm, migration: moveId('r1'), source: hostA, target: hostB, epoch: 1 } as const;
const uefi: VmSpec = spec({
  disks: [{ name: 'root', format: 'raw', sizeBytes: 1024 * gib, sourceImage: null, volume: 'local' }],
  boot: { kind: 'disk', firmware: 'uefi', cloudInitUserData: '#cloud-config\n' },
});
const farOffset = 700 * gib + 12_345;

async function openHost(served: ServedLedger, host: HostName, firstUid: number) {
  const dir = join(served.dir, host);
  mkdirSync(dir);
  for (const path of [served.dir, dir]) chmodSync(path, 0o711);
  const firmware = { uefiCode: join(dir, 'code.fd'), uefiVars: join(dir, 'vars.fd') };
  for (const path of Object.values(firmware)) writeFileSync(path, randomBytes(70_001));
  const hypervisor = new Hypervisor({
    host, logger: silent, vmsDirectory: join(dir, 'vms'), memoryDirectory: join(dir, 'memory'),
    uids: { first: firstUid, count: 1 }, imageDirectories: [], bridges: {}, firmware,
  } as unknown as HypervisorConfig);
  await hypervisor.open();
  const real = served.as(asHost(host));
  const hooks = { beforePropose: async (_events: readonly LedgerEvent[]): Promise<void> => {} };
  const ledger = { ...real, propose: async (events: readonly LedgerEvent[]) => {
    await hooks.beforePropose(events);
    return real.propose(events);
  } };
  let note: MigrationNote | null = null;
  const { revoked } = served;
  const tls = served.files(asHost(host));
  const nothing = async (): Promise<void> => {};
  const engine = openMemoryEngine();
  const lanes = engine.openListener({ address: '127.0.0.1', port: 0, tls: { ...tls, revokedSerials: [] } });
  const switchedOff: string[] = [];
  const context = {
    engine, lanes, switchedOff: () => switchedOff, facts: { ...facts(host), lanePort: lanes.port },
    host, hypervisor, ledger, revoked, log: silent, offer: { cpu: { models: ['qemu64'] } },
    config: { tls, firmware, stateDir: dir, qemu: { environment: {} }, qemuImg: ['qemu-img'] },
    baselines: { makeRoom: nothing, setAside: nothing, heldBytes: async () => ({ disk: 0 }) },
    world: {
      ledger, sleep, note: async (_vm: unknown, next: MigrationNote | null) => { note = next; },
      sign: (record: never) => signTransferRecord(record, hostKey(host).privateKey),
    },
    readNote: async () => note, forgetGates: nothing, noteEnded: nothing,
    seen: { of: () => undefined, isOverruled: () => false, forgetFiles: async () => {} },
  } as unknown as HostContext;
  const mutex = new VmMutex();
  const vms = new VmOperations(context, mutex);
  const offline = new OfflineMigrations(context, mutex, vms);
  const server = await servePeerLinks({
    address: '127.0.0.1', port: 0, tls: { material: tls, revoked }, log: silent,
    greet: () => ({ code: 'link/refused', detail: '' }),
    sides: [{ protocol: offlineProtocol, take: (socket, from) => void offline.receive(socket, from) }],
  });
  await must(real.propose([{
    kind: 'join-host', publicKeyPem: hostKey(host).publicKeyPem,
    facts: { ...facts(host), migrationAddress: '127.0.0.1', peerPort: server.port },
  }]));
  const paths = hypervisor.paths(vm);
  return { hypervisor, vms, offline, server, lanes, switchedOff, hooks, paths, disk: diskPath(paths, 'root') };
}

function writeAt(path: string, offset: number, data: Buffer): void {
  const file = openSync(path, 'r+');
  writeSync(file, data, 0, data.length, offset);
  closeSync(file);
}

describe.skipIf(!isRoot)('offline migration', () => {
  let served: ServedLedger;
  let source: Awaited<ReturnType<typeof openHost>>;
  let target: typeof source;
  const data = randomBytes(3 * mib);

  const propose = (event: LedgerEvent) => must(served.as(control).propose([event]));
  const entry = () => served.as(control).readVm(vm);
  const copy = async (bandwidthBytesPerSecond = 0, more: { isPaused?: true } = {}) => {
    await propose({
      kind: 'prepare', vm, migration: step.migration, epoch: 1, target: hostB, offline: true,
      postCopyAllowed: false, commitDelegated: true });
    return source.offline.copy({ ...step, ...more, policy: { ...defaultPolicy, bandwidthBytesPerSecond } });
  };
  const untilSending = (bytes = 100_000) => expect.poll(
    () => source.offline.session(step)?.progress().bytesOnWire ?? 0, { timeout: 20_000 }).toBeGreaterThan(bytes);
  const expectArrived = async (): Promise<void> => {
    expect(await entry()).toMatchObject({
      phase: 'owned', owner: hostB, diskHolder: hostB, desired: 'stopped', lastStarted: 0 });
    const [arrived, file] = [Buffer.alloc(data.length), openSync(target.disk, 'r')];
    readSync(file, arrived, 0, arrived.length, farOffset);
    closeSync(file);
    expect(arrived.equals(data)).toBe(true);
  };

  beforeEach(async () => {
    served = await servedLedger([control, asHost(hostA), asHost(hostB)]);
    source = await openHost(served, hostA, 61_001);
    target = await openHost(served, hostB, 61_002);
    await propose({ kind: 'create', vm, host: hostA, spec: uefi });
    await source.hypervisor.createVm(uefi);
    writeAt(source.disk, farOffset, data);
    writeAt(source.disk, 0, Buffer.alloc(2 * mib));
  });
  afterEach(async () => {
    for (const { offline, server, lanes } of [source, target]) {
      offline.close();
      await server.close();
      await lanes.close();
    }
    await served.close();
  });

  it('copies a thin terabyte, the firmware with its variables and the seed', async () => {
    writeAt(source.paths.firmwareVars, 100, Buffer.from('BootOrder'));
    const stopped = await source.offline.inspect(vm);
    expect(stopped.dataBytes).toBeLessThan(7 * mib);
    expect(await target.offline.check({ ...step, stopped })).toEqual([]);
    expect((await copy())?.bytesOnWire, 'zeros are not sent').toBeLessThan(4 * mib);
    await expectArrived();
    expect(statSync(target.disk)).toMatchObject({ size: 1024 * gib, uid: 61_002, mode: 0o100600 });
    expect(statSync(target.disk).blocks * 512).toBeLessThan(4 * mib);
    for (const name of ['firmwareVars', 'firmware', 'seed', 'spec'] as const) {
      const [sent, arrived] = [source, target].map(({ paths }) =>
        createHash('sha256').update(readFileSync(paths[name])).digest('hex'));
      expect(arrived, name).toBe(sent);
    }
    expect(await source.offline.copy({ ...step, policy: defaultPolicy }), 'a repeat').toBeNull();
  });

  it('lists every obstacle of a target', async () => {
    const stopped = { spec: { ...uefi, machineType: 'pc-q35-99.0', cpuModel: 'other' }, dataBytes: 2 ** 52 };
    expect((await target.offline.check({ ...step, stopped })).map(({ code }) => code))
      .toEqual(['preflight/machine', 'preflight/cpu', 'preflight/disk']);
  });

  it('does not commit a copy that differs', async () => {
    source.hooks.beforePropose = async () => writeAt(target.disk, 5 * gib, Buffer.from([1]));
    await expect(copy()).rejects.toMatchObject({ code: 'disk/mirror' });
    expect(await entry()).toMatchObject({ owner: hostA, diskHolder: hostA, ready: null });
  });

  it('resumes after a lost connection, repairs what it kept, and obeys pause and a new bandwidth', async () => {
    writeAt(source.disk, 800 * gib, randomBytes(16 * mib));
    const copied = copy(2_000_000);
    await expect.poll(() => (statSync(target.disk, { throwIfNoEntry: false })?.blocks ?? 0) * 512,
      { timeout: 20_000 }).toBeGreaterThan(2 * mib);
    const session = source.offline.session(step)!;
    session.command({ kind: 'pause' });
    expect(session.progress()).toMatchObject({ paused: true, etaMs: null });
    target.offline.close();
    writeAt(target.disk, farOffset, Buffer.from('torn by a power cut'));
    session.command({ kind: 'set-bandwidth', bandwidthBytesPerSecond: 0 });
    session.command({ kind: 'resume' });
    const stats = await copied;
    expect(stats!.diskBytesSent, 'the second attempt').toBeLessThan(18 * mib);
    expect(stats!.bytesOnWire, 'both attempts').toBeGreaterThan(19 * mib);
    await expectArrived();
  });

  it.each([
    ['on a slow link', [], true], ['unless a flag forbids it', ['packed-disks'], false],
  ])('compresses %s', async (_, switchedOff, isCompressed) => {
    source.switchedOff.push(...switchedOff);
    writeAt(source.disk, gib, Buffer.alloc(8 * mib, 'a line of a log\n'));
    const stats = await copy(5_000_000);
    expect(stats!.bytesOnWire < 8 * mib, `${stats!.bytesOnWire} bytes`).toBe(isCompressed);
    await expectArrived();
  });

  it('keeps the length of a disk that ends within a sector', async () => {
    writeAt(source.disk, 1024 * gib, Buffer.from('end'));
    await copy();
    expect(statSync(target.disk).size).toBe(1024 * gib + 3);
  });

  it.each([
    ['the target cannot open lanes', () => target.lanes.close()],
    ['the source cannot open lanes', async () => mkdirSync(join(source.paths.directory, '0.sock'))],
  ])('uses the peer port alone if %s', async (_, obstruct) => {
    await obstruct();
    await copy();
    await expectArrived();
  });

  it('ends at its deadline while a lane waits for the bandwidth limit', async () => {
    const copied = copy(200_000);
    await untilSending();
    source.offline.session(step)!.command({ kind: 'set-deadline', deadlineMs: 1 });
    await expect(copied).rejects.toMatchObject({ code: 'migration/deadline' });
    await expect.poll(() => target.offline.count, { timeout: 20_000 }).toBe(0);
    await propose({ kind: 'abort', vm, migration: step.migration, epoch: 1, reason: 'test' });
    await target.vms.retire(vm);
    expect(existsSync(target.paths.directory)).toBe(false);
  });

  it('starts paused if the migration is', async () => {
    const copied = copy(0, { isPaused: true });
    await expect.poll(() => source.offline.session(step)?.progress().paused, { timeout: 20_000 }).toBe(true);
    source.offline.session(step)!.command({ kind: 'resume' });
    await copied;
    await expectArrived();
  });

  it('stops and leaves nothing on the target when the ledger aborts', async () => {
    const failure = copy(200_000).catch((error: unknown) => error);
    await untilSending();
    await propose({ kind: 'abort', vm, migration: step.migration, epoch: 1, reason: 'test' });
    expect(await failure).toMatchObject({ code: 'migration/cancelled' });
    await expect.poll(() => existsSync(target.paths.directory), { timeout: 20_000 }).toBe(false);
  });

  it('keeps a complete copy through a clean-up while its Commit is undecided, and sends it once', async () => {
    target.hooks.beforePropose = () => Promise.reject(new Error('the runner died'));
    await expect(copy()).rejects.toMatchObject({ code: 'internal' });
    await target.vms.retire(vm);
    target.hooks.beforePropose = async () => {};
    expect(await copy()).toMatchObject({ bytesOnWire: 0 });
    await expectArrived();
  });

  it('reads no link or FIFO that a VMM has put in the place of its disk', async () => {
    rmSync(source.disk);
    symlinkSync(source.paths.identity, source.disk);
    await expect(source.offline.inspect(vm)).rejects.toMatchObject({ code: 'host/files' });
    rmSync(source.disk);
    execFileSync('mkfifo', [source.disk]);
    await expect(source.offline.inspect(vm)).rejects.toMatchObject({ code: 'host/files' });
  });
});
