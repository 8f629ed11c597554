/** Both copies of a VM with automatic failover, once a lease's time has passed since the commit. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { timing } from '../../contracts/limits.ts';
import { mib } from '../../contracts/units.ts';
import { pathsOn } from '../../lab/faults/traces.ts';
import { vmmPidIn } from '../../lab/faults/watch.ts';
import { holdFiles } from '../../runners/host/fault-injection/hold-before-resume.ts';
import { GuardView } from '../support/guard-view.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { completed, MoveStage, stageMsMax, until, type GuestWish } from '../support/move-stage.ts';
import { moveToPostCopy } from '../support/post-copy-move.ts';

describeInLab('a lease in a migration', () => {
  const holdDirectory = mkdtempSync(join(tmpdir(), 'novacron-source-lease-'));
  let stage: MoveStage;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, holdDirectory });
  }, stageMsMax);
  afterAll(async () => {
    await stage.lower();
    rmSync(holdDirectory, { recursive: true });
  }, stageMsMax);

  async function heldAfterCommit(wish: GuestWish) {
    const guest = await stage.guest({ ...wish, failover: 'automatic' });
    const { vm } = guest;
    const before = await guest.begin();
    const [source, target] = [await guest.host(), await guest.otherHost()];
    const { hold, held } = holdFiles(holdDirectory, vm);
    writeFileSync(hold, '');
    const { outcome } = await stage.move({ vm, target: target.name });
    await until('the target is about to start it', async () => existsSync(held) || null, 60_000);
    const sourceGuard = new GuardView({ lab: stage.lab, host: source, vm });
    return { guest, vm, before, source, sourceGuard, target, hold, outcome };
  }

  it('lasts while the disks are verified', async () => {
    const { guest, before, sourceGuard, target, hold, outcome } = await heldAfterCommit({
      name: 'verified', octet: 135, disk: { format: 'raw', sizeBytes: 64 * mib, sourceImage: null } });
    await sleep(timing.leaseTtlMs + 2_000);
    const { leasePaused: isStopped } = await sourceGuard.status();
    rmSync(hold);

    const { exactness } = await completed(outcome);
    expect({ isStopped, exactness }).toMatchObject({ isStopped: false, exactness: { kind: 'exact' } });
    await guest.expectAt(target, before, 1);
    await guest.discard();
  });

  it('ends on the target before the first instruction, and the VM starts when a renewal comes only after its adoption', async () => {
    const { guest, vm, before, target, hold, outcome } = await heldAfterCommit({
      name: 'late', octet: 139, disk: { format: 'raw', sizeBytes: 64 * mib, sourceImage: null } });
    const [runner, guard] = [stage.process(`host-${target.name}`), new GuardView({ lab: stage.lab, host: target, vm })];
    await runner.kill();
    rmSync(hold);
    await sleep(timing.leaseTtlMs + 2_000);
    expect((await guard.status()).leasePaused).toBe(true);
    const { guardPid } = await guard.processes();
    process.kill(guardPid, 'SIGSTOP');
    await stage.restart(runner).finally(() => process.kill(guardPid, 'SIGCONT'));

    expect(stage.process(`host-${target.name}`).log()).toMatch(new RegExp(`"vm":"${vm}","runState":"failed".*"adopting"`));
    expect((await guest.outside.awaitAnswer(60_000))?.bootId).toBe(before.status.bootId);
    await completed(outcome);
    await guest.expectAt(target, before, 1);
    await guest.discard();
  });

  it.each([
    { first: 'revert', octet: 133 },
    { first: 'runner', octet: 134 },
  ])('ends without a runner, and the same boot resumes if the $first comes first', async ({ first, octet }) => {
    const { guest, vm, before, source, sourceGuard, target, hold, outcome } = await heldAfterCommit({ name: first, octet });
    const runner = stage.process(`host-${source.name}`);
    await runner.kill();
    await sleep(timing.leaseTtlMs + 2_000);
    expect((await sourceGuard.status()).leasePaused).toBe(true);
    if (first === 'runner') await stage.restart(runner);
    process.kill(vmmPidIn(pathsOn({ lab: stage.lab, host: target, vm }).guardFile)!, 'SIGKILL');
    rmSync(hold);
    if (first === 'revert') {
      await stage.untilOwned(vm, 240_000);
      await stage.restart(runner);
    }

    expect(await outcome).toMatchObject({ kind: 'failed', runsOn: source.name });
    expect((await sourceGuard.status()).leasePaused, 'when the migration says that it runs').toBe(false);
    expect((await guest.outside.awaitAnswer(60_000))?.bootId).toBe(before.status.bootId);
    expect(stage.process(`host-${source.name}`).log()).toMatch(new RegExp(`"vm":"${vm}","runState":"failed".*"adopting"`));
    await guest.expectWhole(before);
    await guest.discard();
  });

  it('ends without a runner, and the next runner reverts without a control worker', async () => {
    const { guest, vm, before, source, sourceGuard, target, hold, outcome } =
      await heldAfterCommit({ name: 'alone', octet: 136 });
    const [runner, control] = [stage.process(`host-${source.name}`), stage.process('control')];
    await Promise.all([runner.kill(), control.kill()]);
    await sleep(timing.leaseTtlMs + 2_000);
    expect((await sourceGuard.status()).leasePaused).toBe(true);
    await stage.restart(runner);
    process.kill(vmmPidIn(pathsOn({ lab: stage.lab, host: target, vm }).guardFile)!, 'SIGKILL');
    rmSync(hold);

    expect(await stage.untilOwned(vm, 60_000)).toMatchObject({ owner: source.name });
    expect((await guest.outside.awaitAnswer(60_000))?.bootId).toBe(before.status.bootId);
    await stage.restart(control);
    expect(await outcome).toMatchObject({ kind: 'failed', runsOn: source.name });
    await guest.expectWhole(before);
    await guest.discard();
  });

  it.each([
    { runner: 'first', octet: 137 },
    { runner: 'next', octet: 138 },
  ])('is renewed in post-copy by a revert of the $runner runner, without a control worker', async ({ runner, octet }) => {
    const guest = await stage.guest({ name: runner, octet, failover: 'automatic' });
    const { vm } = guest;
    const { hold } = holdFiles(holdDirectory, vm);
    writeFileSync(hold, '');
    const { before, hosts: { source, target }, outcome } = await moveToPostCopy(guest);
    const [host, control] = [stage.process(`host-${source.name}`), stage.process('control')];
    await control.kill();
    if (runner === 'next') {
      await host.kill();
      await stage.restart(host);
      await until('the image is served', async () => host.log().includes('the frozen image is served again') || null, 30_000);
    } else {
      // The session waits a second for the target's message, and only then is in post-copy.
      await sleep(2_500);
    }
    process.kill(vmmPidIn(pathsOn({ lab: stage.lab, host: target, vm }).guardFile)!, 'SIGKILL');
    rmSync(hold);

    const entry = await stage.untilOwned(vm, 90_000).finally(() => stage.restart(control));
    expect(entry).toMatchObject({ owner: source.name });
    expect(await outcome).toMatchObject({ kind: 'failed', runsOn: source.name });
    expect((await guest.outside.awaitAnswer(60_000))?.bootId).toBe(before.status.bootId);
    await guest.expectWhole(before);
    await guest.discard();
  });
});
