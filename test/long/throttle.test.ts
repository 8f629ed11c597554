/**
 * A real guest that writes faster than its move may send, without consent to post-copy: slowed, it
 * arrives; and whatever ends the move gives it its time back.
 */
import { spawn } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from 'vitest';
import { mib } from '../../contracts/units.ts';
import type { GuestLoad } from '../../lab/bench/measure.ts';
import { runCommand } from '../../lab/command.ts';
import { processesOfLab } from '../../lab/processes.ts';
import { releaseVcpus, throttleVcpus } from '../../runners/hypervisor/vcpu-throttle.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';

const load: GuestLoad = {
  dirtyBytesPerSecond: null, workingSetBytes: 16 * mib, order: 'random', pages: 'full' };
const policy = { postCopy: 'never', bandwidthBytesPerSecond: 25_000_000 } as const;

describeInLab('a paused vCPU', () => {
  it('can be throttled and released more often than its reservations fit into the host', async () => {
    const qemu = spawn('qemu-system-x86_64', ['-S', '-nodefaults', '-display', 'none', '-name', 'idle,debug-threads=on']);
    onTestFinished(() => void qemu.kill('SIGKILL'));
    const threads = () => runCommand(['ps', '-L', '-o', 'class=,state=,comm=', '-p', String(qemu.pid)]);
    for (let round = 0; round <= 2 * availableParallelism(); round += 1) {
      await expect.poll(threads, { timeout: 30_000 }).toMatch(/TS +S .*CPU/);
      await throttleVcpus({ vmmPid: qemu.pid!, vcpuCount: 1 }, 50);
      await expect.poll(threads).toMatch(/DLN +S /);
      await releaseVcpus(qemu.pid!);
    }
  });
});

describeInLab('a guest that writes faster than the link', () => {
  let stage: MoveStage;
  let guest: StageGuest;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
    guest = await stage.guest({ name: 'busy', octet: 132, vcpuCount: 2, outsideEveryMs: 200 });
  }, stageMsMax);
  afterEach(() => stage.endOpenMove(guest.vm), stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  /** By the kernel's word. */
  const untilSlowed = (threadCount: number) => until(`${threadCount} slowed threads`, async () => {
    const pids = processesOfLab(stage.lab.id).map(({ pid }) => pid).join();
    const classes = await runCommand(['ps', '-L', '-o', 'class=', '-p', pids]);
    return classes.split('DLN').length - 1 === threadCount || null;
  }, 30_000);

  it('arrives when it may be slowed', async () => {
    const { figures } = await guest.moveAndExpect({
      load, policy: { ...policy, throttlePercentMax: 99 } });
    const { totalMs, downtimeMs, throttlePercent } = figures;
    console.info(JSON.stringify({ totalMs, downtimeMs, throttlePercent }));
    expect(figures.mode).toBe('pre-copy');
    expect(throttlePercent).toBeGreaterThanOrEqual(50);
    await untilSlowed(0);
  });

  it('is slowed no more than allowed, and not by a move that rests, dies or is cancelled', async () => {
    const before = await guest.begin(load);
    const [source, target] = [await guest.host(), await guest.otherHost()];
    const { migration, outcome } = await stage.move({ vm: guest.vm, target: target.name,
      policy: { ...policy, downtimeBudgetMs: 1, throttlePercentMax: 60 } });
    await until('the limit, and that it does not help', async () => {
      const { progress } = (await stage.view(migration)).status;
      return (progress?.throttlePercent === 60 && progress.outlook === 'not-converging') || null;
    }, 60_000);
    await untilSlowed(2);
    await stage.command(migration, { kind: 'pause' });
    await untilSlowed(0);
    await stage.command(migration, { kind: 'resume' });
    await untilSlowed(2);
    const runner = stage.process(`host-${source.name}`);
    await runner.kill();
    expect((await guest.outside.witness({ op: 'status' })).bootId).toBe(before.status.bootId);
    await stage.restart(runner);
    await untilSlowed(0);
    await untilSlowed(2);
    await stage.command(migration, { kind: 'cancel', by: 'a test' });
    expect((await outcome).kind).toBe('cancelled');
    await untilSlowed(0);
    await guest.expectAt(source, before, 0);
  });
});
