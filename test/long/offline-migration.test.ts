/** Stopped VMs migrate through runner crashes, and a removed host that returns runs no stale VM. */
import { hash, randomBytes } from 'node:crypto';
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runLifecycle } from '../../client/temporal/lifecycle.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { mib } from '../../contracts/units.ts';
import { runCommand } from '../../lab/command.ts';
import { hostStateDirectory } from '../../lab/compose.ts';
import { diskPath, readSpec, storeSpec, vmPaths } from '../../runners/hypervisor/vm-directory.ts';
import { installRelease, releasedRunner } from '../support/earlier-build.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { completed, MoveStage, stageMsMax } from '../support/move-stage.ts';

const cold = vmName('cold');
const volume = { name: 'stale', sizeBytes: 16 * mib };
const coldSpec: VmSpec = {
  version: 1, name: cold, vcpuCount: 1, memoryBytes: 256 * mib, machineType: 'pc-i440fx-7.2',
  cpuModel: 'qemu64', nics: [], failover: 'none',
  disks: [{ name: 'data', format: 'qcow2', sizeBytes: 64 * mib, sourceImage: null, volume: 'local' }],
  boot: { kind: 'disk', firmware: 'uefi', cloudInitUserData: null },
};

describeInLab('stopped VMs and removed hosts', () => {
  let stage: MoveStage;
  const pathsOn = (host: number, vm = cold) => vmPaths(join(hostStateDirectory(stage.lab, stage.lab.host(host)), 'vms'), vm);
  const contentOn = (host: number): string[] => [diskPath(pathsOn(host), 'data'), pathsOn(host).firmwareVars]
    .map((path) => hash('sha256', readFileSync(path)));
  const request = () => ({ version: 1, request: stage.freshRequest() }) as const;
  const lifecycle = async (step: Parameters<typeof runLifecycle>[1]): Promise<void> =>
    expect((await runLifecycle(stage.client, step)).outcome).toMatchObject({ kind: 'completed' });
  const create = (spec: VmSpec, host: string) =>
    lifecycle({ step: 'create', input: { ...request(), spec, host: hostName(host), start: true } });
  const stop = (vm: VmName) => lifecycle({ step: 'stop', input: { ...request(), vm, graceMs: 0 } });
  const fillDisk = async (host: number, data: Buffer): Promise<void> => {
    const raw = join(stage.lab.directories.data, 'cold.raw');
    writeFileSync(raw, data);
    await runCommand(['qemu-img', 'convert', '-n', '-f', 'raw', '-O', 'qcow2', raw, diskPath(pathsOn(host), 'data')]);
  };
  const storedOn = (host: number): number =>
    (statSync(diskPath(pathsOn(host), 'data'), { throwIfNoEntry: false })?.blocks ?? 0) * 512;
  const untilStored = (host: number, bytes: number) =>
    expect.poll(() => storedOn(host), { timeout: 60_000 }).toBeGreaterThan(bytes);

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, volumes: [{ ...volume, vm: 'stale' }] });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  it('migrates a UEFI VM that has run, though both runners are killed, and starts it there', async () => {
    await create(coldSpec, 'h1');
    await stop(cold);
    await fillDisk(1, randomBytes(16 * mib));
    await runCommand(['qemu-img', 'snapshot', '-c', 'before', diskPath(pathsOn(1), 'data')]);
    const content = contentOn(1);
    const { migration, outcome } = await stage.move({
      vm: cold, target: 'h2', policy: { bandwidthBytesPerSecond: 50_000, deadlineMs: 400_000 } });
    await stage.untilSent(migration, 1);
    await stage.killAndRestart('host-h2');
    await stage.command(migration, { kind: 'set-bandwidth', bandwidthBytesPerSecond: 1_000_000 });
    await stage.killAndRestart('host-h1');
    expect(await completed(outcome)).toMatchObject({ offline: true, epochAfter: 2, warnings: [] });
    expect(contentOn(2)).toEqual(content);
    expect(existsSync(pathsOn(2).vmmLog), 'no VMM was started').toBe(false);
    await stage.expectClean(stage.lab.host(1), cold);
    await lifecycle({ step: 'start', input: { ...request(), vm: cold } });
    await stop(cold);
    await completed((await stage.move({ vm: cold, target: 'h1' })).outcome);
    expect(await stage.entry(cold)).toMatchObject({ owner: 'h1', desired: 'stopped', epoch: 3, lastStarted: 2 });
  }, 2 * stageMsMax);

  it.each([['target', 1, 2], ['source', 2, 1]])('resumes after the runner of the %s is killed', async (_, from, to) => {
    const content = contentOn(from);
    const dataBytes = storedOn(from) + statSync(pathsOn(from).firmware).size + statSync(pathsOn(from).firmwareVars).size;
    const { outcome } = await stage.move({ vm: cold, target: `h${to}`, policy: { bandwidthBytesPerSecond: 2_000_000 } });
    await untilStored(to, 10 * mib);
    await stage.killAndRestart('host-h2');
    const { figures } = await completed(outcome);
    expect(figures.diskBytesSent).toBeGreaterThan(0);
    expect(figures.diskBytesSent).toBeLessThan(dataBytes - 9 * mib);
    expect(contentOn(to)).toEqual(content);
    await stage.expectClean(stage.lab.host(from), cold);
  }, stageMsMax);

  it('removes the partial copy of a cancelled migration', async () => {
    const { migration, outcome } = await stage.move({ vm: cold, target: 'h2', policy: { bandwidthBytesPerSecond: 500_000 } });
    await untilStored(2, mib);
    await stage.command(migration, { kind: 'cancel', by: 'the test' });
    await outcome;
    expect(await stage.entry(cold)).toMatchObject({ owner: 'h1', phase: 'owned' });
    await stage.expectClean(stage.lab.host(2), cold);
  }, stageMsMax);

  it('compresses the disks, and sends plain frames from and to a runner of 0.2.0', async () => {
    await fillDisk(1, Buffer.alloc(48 * mib, 'a line of a log\n'));
    const content = contentOn(1);
    const wireBytesTo = async (host: number, bandwidthBytesPerSecond = 0): Promise<number> => {
      const { outcome } = await stage.move({ vm: cold, target: `h${host}`, policy: { bandwidthBytesPerSecond } });
      const { figures } = await completed(outcome);
      expect(contentOn(host)).toEqual(content);
      return figures.bytesOnWire;
    };
    // The snapshot still has 16 MiB of random data.
    expect(await wireBytesTo(2, 5_000_000)).toBeLessThan(40 * mib);
    const release = await installRelease(join(stage.lab.directories.data, 'release'));
    const runner = stage.process('host-h2');
    await runner.kill();
    const released = await stage.lab.start(await releasedRunner(runner.spec, release));
    expect(await wireBytesTo(1)).toBeGreaterThan(64 * mib);
    expect(await wireBytesTo(2)).toBeGreaterThan(64 * mib);
    await released.kill();
    await stage.restart(runner);
    await wireBytesTo(1);
  }, 2 * stageMsMax);

  it("takes the page group and the firewall from the ledger, whatever the source's spec says", async () => {
    const vm = vmName('fenced');
    const plain = { ...coldSpec, name: vm };
    const isolation = { pageGroup: 'shop', firewall: {} };
    await lifecycle({ step: 'create', input: { ...request(), spec: { ...plain, ...isolation }, host: hostName('h1'), start: false } });
    await storeSpec(pathsOn(1, vm), { ...plain, pageGroup: 'bank' });
    await completed((await stage.move({ vm, target: 'h2' })).outcome);
    const { pageGroup, firewall } = (await readSpec(pathsOn(2, vm)))!;
    expect({ pageGroup, firewall }).toEqual(isolation);
    await completed((await stage.move({ vm, target: 'h1' })).outcome);
  }, stageMsMax);

  it('moves a stopped VM on a shared volume; a removed host that returns ends its stale copy', async () => {
    const [vm, h1, h2] = [vmName('stale'), hostName('h1'), hostName('h2')];
    await create(stage.spec({ name: vm, octet: 140, memoryMib: 128, volume }), h1);
    await stop(vm);
    await completed((await stage.move({ vm, target: h2 })).outcome);
    await lifecycle({ step: 'start', input: { ...request(), vm } });
    // The operator's claim is wrong: only the runner is down, and its VMM lives on.
    const runner = stage.process('host-h2');
    await runner.kill();
    expect(await stage.ledger.propose([
      { kind: 'failover', vm, epoch: (await stage.entry(vm)).epoch, to: h1, fenceProof: 'power is off' },
      { kind: 'remove-host', host: h2 },
    ])).toMatchObject([{ accepted: true }, { accepted: true }]);
    expect(await stage.remainsOn(stage.lab.host(2), vm)).not.toEqual([]);
    await expect(stage.restart(runner)).rejects.toThrow(/ended before it was ready/);
    expect(await stage.remainsOn(stage.lab.host(2), vm)).toEqual([]);
    expect((await stage.ledger.listHosts()).map(({ facts }) => facts.name)).toEqual([h1]);
  }, stageMsMax);
});
