/** A migration that is reverted after the source's lease has ended keeps the guest's memory. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { timing } from '../../contracts/limits.ts';
import { pathsOn } from '../../lab/faults/traces.ts';
import { vmmPidIn } from '../../lab/faults/watch.ts';
import { holdFiles } from '../../runners/host/fault-injection/hold-before-resume.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax, until } from '../support/move-stage.ts';

describeInLab('a revert after the lease has stopped the source', () => {
  const holdDirectory = mkdtempSync(join(tmpdir(), 'novacron-revert-'));
  let stage: MoveStage;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, holdDirectory });
  }, stageMsMax);
  afterAll(async () => {
    await stage.lower();
    rmSync(holdDirectory, { recursive: true });
  }, stageMsMax);

  it('resumes the same boot when the source\'s runner returns', async () => {
    const guest = await stage.guest({ name: 'reverted', octet: 133, failover: 'automatic' });
    const { vm } = guest;
    const before = await guest.begin();
    const [source, target] = [await guest.host(), await guest.otherHost()];
    const { hold, held } = holdFiles(holdDirectory, vm);
    writeFileSync(hold, '');
    const { outcome } = await stage.move({ vm, target: target.name });
    await until('the target is about to start it', async () => existsSync(held) || null, 60_000);

    const runner = stage.process(`host-${source.name}`);
    await runner.kill();
    await sleep(timing.leaseTtlMs + 2_000);
    process.kill(vmmPidIn(pathsOn({ lab: stage.lab, host: target, vm }).guardFile)!, 'SIGKILL');
    rmSync(hold);
    await stage.restart(runner);

    expect(await outcome).toMatchObject({ kind: 'failed', runsOn: source.name });
    expect((await guest.outside.awaitAnswer(60_000))?.bootId).toBe(before.status.bootId);
    expect(stage.process(`host-${source.name}`).log()).toMatch(/"runState":"failed".*"adopting"/);
    await guest.expectWhole(before);
  });
});
