/**
 * The whole product moves a real guest with a disk in use by QEMU's own stream: when it is asked
 * to, when it has to, and when it is hurt.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import type { FaultPoint } from '../../contracts/fault-points.ts';
import type { MigrationPolicy } from '../../contracts/migration.ts';
import { mib } from '../../contracts/units.ts';
import { faultSocketOf, hostStateDirectory, credentialsOf } from '../../lab/compose.ts';
import { readQemuProgram } from '../../lab/guest-image.ts';
import type { LabHost } from '../../lab/network/plan.ts';
import { armFaultPoint, type ArmedPoint } from '../../client/fault-points-client.ts';
import { QmpClient } from '../../runners/hypervisor/qmp/client.ts';
import { diskPath, vmPaths, type VmPaths } from '../../runners/hypervisor/vm-directory.ts';
import { describeWith, missingForLab } from '../support/lab-needs.ts';
import { completed, lightLoad, MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import type { Move, StageGuest } from '../support/move-stage.ts';
import { askOperator } from '../support/operator.ts';
import { missingQemuTen } from '../support/qemu-ten.ts';

const load = { ...lightLoad, diskBytesPerSecond: 500_000 };
/** Rounds are judged by the clock, and the machine may be busy. */
const patient = { downtimeBudgetMs: 1_000, deadlineMs: 300_000 };

let stage: MoveStage;
let guest: StageGuest;

const pathsOn = (host: LabHost): VmPaths =>
  vmPaths(join(hostStateDirectory(stage.lab, host), 'vms'), guest.vm);

/** Past the runner, by the VMM's second monitor. */
async function askVmm(host: LabHost, command: string, words = {}): Promise<{ status?: string }> {
  const qmp = await QmpClient.connect({ socketPath: pathsOn(host).observerSocket });
  return qmp.execute<{ status?: string }>(command, { arguments: words }).finally(() => qmp.close());
}
const untilVmm = (host: LabHost, command: string, status: string): Promise<true> =>
  until(status, async () => (await askVmm(host, command)).status === status || null, 60_000);

const arm = (host: LabHost, point: FaultPoint): Promise<ArmedPoint> => armFaultPoint({
  socketPath: faultSocketOf(stage.lab, `host-${host.name}`), point, vm: guest.vm,
  ...credentialsOf(stage.lab, { role: 'lab', name: 'faults' }),
});

/** The hosts of the next move, how to start it, and what has to be true after it. */
async function nextMove(): Promise<Record<'source' | 'target', LabHost> & {
  start: (policy?: Partial<MigrationPolicy>) => Promise<Move>;
  expectMoved: () => Promise<void>;
  expectStayed: () => Promise<void>;
}> {
  const before = await guest.begin(load);
  const [source, target] = [await guest.host(), await guest.otherHost()];
  return {
    source, target,
    start: (policy) => stage.move({
      vm: guest.vm, target: target.name, policy: { ...patient, engine: 'stream', ...policy } }),
    expectMoved: () => guest.expectAt(target, before, 1),
    expectStayed: () => guest.expectAt(source, before, 0),
  };
}

/** Lets QEMU stop the guest by itself, as it does one that hardly writes, while the runner waits. */
async function stoppedByQemu(source: LabHost, point: ArmedPoint): Promise<void> {
  expect(await point.reached).toBe(true);
  await askVmm(source, 'migrate-set-parameters', { 'downtime-limit': 60_000 });
  await untilVmm(source, 'query-migrate', 'pre-switchover');
}

function choices(): void {
  it('is what `novacron migrate --engine stream` takes, and says', async () => {
    const { target, expectMoved } = await nextMove();
    const said = await askOperator(stage, 'migrate', guest.vm, '--to', target.name, '--watch',
      '--engine', 'stream', '--downtime-budget', '1s', '--verbose');
    console.info(said);
    expect(said).toMatch(/engine +stream \(it was asked for\): [\d.]+ MiB of QEMU's in [\d.]+ MiB\n/);
    await expectMoved();
  });

  it('is chosen for a disk that was opened with O_DIRECT', async () => {
    const host = await guest.host();
    await askVmm(host, 'blockdev-reopen', { options: [{
      driver: 'file', 'node-name': 'file-data', filename: diskPath(pathsOn(host), 'data'),
      discard: 'unmap', aio: 'threads', cache: { direct: true },
    }] });
    const { figures, migration } = await guest.moveAndExpect({ load, policy: patient });
    expect(figures.stream?.reason).toBe('block node file-data uses O_DIRECT');
    expect((await stage.view(migration)).status.engine).toBe('stream');
  });

  it('is chosen to and from a host whose kernel calls itself too old', async () => {
    const name = `host-${(await guest.otherHost()).name}`;
    const runner = stage.process(name);
    await runner.kill();
    await stage.lab.start({
      ...runner.spec, command: ['setarch', '--uname-2.6', ...runner.spec.command] });
    for (const side of ['target', 'source']) {
      const { figures } = await guest.moveAndExpect({ load, policy: patient });
      expect(figures.stream?.reason).toMatch(new RegExp(`^on the ${side}: .* no PAGEMAP_SCAN`));
    }
    await stage.killAndRestart(name);
  });

  it('waits out a pause from before the copy', async () => {
    const { start, expectMoved } = await nextMove();
    const { migration, outcome } = await start();
    await stage.command(migration, { kind: 'pause' });
    await until('the session is paused', async () =>
      (await stage.view(migration)).status.progress?.paused === true || null, 60_000);
    expect(await Promise.race([outcome, sleep(8_000, 'waiting')])).toBe('waiting');
    await stage.command(migration, { kind: 'resume' });
    expect(await outcome).toMatchObject({ kind: 'completed' });
    await expectMoved();
  });

  it('can be cancelled, and the direct engine moves the same VMM afterwards', async () => {
    const { start, expectStayed } = await nextMove();
    const { migration, outcome } = await start({ bandwidthBytesPerSecond: 2_000_000 });
    await untilStreaming(migration);
    await stage.command(migration, { kind: 'cancel', by: 'a test' });
    expect(await outcome).toMatchObject({ kind: 'cancelled', compensationFailures: [] });
    await expectStayed();
    const { figures, exactness } = await guest.moveAndExpect({ load, policy: patient });
    expect([figures.stream, exactness?.kind]).toEqual([undefined, 'exact']);
  });
}

const untilStreaming = (migration: Move['migration']): Promise<true> =>
  until('the stream flows', async () => {
    const { progress } = (await stage.view(migration)).status;
    return (progress?.stream?.encodedBytes ?? 0) > mib || null;
  }, 120_000);

function faults(): void {
  it.each(['source', 'target'] as const)('outlives the %s runner in a round', async (side) => {
    const next = await nextMove();
    const { migration, outcome } = await next.start({ bandwidthBytesPerSecond: 4_000_000 });
    await untilStreaming(migration);
    await stage.killAndRestart(`host-${next[side].name}`);
    await completed(outcome);
    await next.expectMoved();
  });

  it.each([
    ['source', 'source/stop/after'], ['target', 'source/device-state/before'],
    ['source', 'source/quiesced/after'], ['target', 'source/quiesced/before'],
  ] as const)('outlives the %s runner at %s', async (side, where) => {
    const next = await nextMove();
    const point = await arm(next.source, where);
    const { outcome } = await next.start();
    expect(await point.reached).toBe(true);
    const runner = stage.process(`host-${next[side].name}`);
    await runner.kill();
    point.release();
    await stage.restart(runner);
    await completed(outcome);
    await next.expectMoved();
  });

  it('outlives the source runner while QEMU holds a guest that it stopped itself', async () => {
    const { source, start, expectMoved } = await nextMove();
    const point = await arm(source, 'source/stop/before');
    const { outcome } = await start();
    await stoppedByQemu(source, point);
    await stage.killAndRestart(`host-${source.name}`);
    await completed(outcome);
    await expectMoved();
  });

  it('hands nothing over when QEMU resumes the guest by itself', async () => {
    const { source, start, expectMoved } = await nextMove();
    const beforeStop = await arm(source, 'source/stop/before');
    const afterStop = await arm(source, 'source/stop/after');
    const { outcome } = await start();
    await stoppedByQemu(source, beforeStop);
    beforeStop.release();
    expect(await afterStop.reached).toBe(true);
    await askVmm(source, 'migrate_cancel');
    await untilVmm(source, 'query-status', 'running');
    const again = await arm(source, 'source/note-quiescing/before');
    const quiesced = await arm(source, 'source/quiesced/before');
    afterStop.release();
    expect(await Promise.race([
      again.reached.then(() => 'another try'), quiesced.reached.then(() => 'Quiesced'), outcome,
    ])).toBe('another try');
    for (const point of [quiesced, again]) point.release();
    await completed(outcome);
    await expectMoved();
  });
}

describeWith('the stream engine', [...missingForLab(), ...missingQemuTen()], () => {
  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, programOf: () => readQemuProgram() });
    guest = await stage.guest({
      name: 'streamed', octet: 141, commandLine: 'novacron.disk=4M',
      disk: { format: 'raw', sizeBytes: 64 * mib, sourceImage: null },
    });
  }, 2 * stageMsMax);
  afterEach(() => stage.endOpenMove(guest.vm), stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  choices();
  faults();
});
