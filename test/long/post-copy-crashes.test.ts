/**
 * Runners that are killed while the guest runs at the target without all of its pages: whoever
 * comes after them goes on, the guest answers again, and nothing of it is stale or lost.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { timing } from '../../contracts/limits.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { completed, MoveStage, stageMsMax } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';
import { moveToPostCopy } from '../support/post-copy-move.ts';

describeInLab('kill -9 in post-copy', () => {
  let stage: MoveStage;
  let guest: StageGuest;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
    guest = await stage.guest({ name: 'torn', octet: 130 });
  }, stageMsMax);
  afterEach(() => stage.endOpenMove(guest.vm), stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  it.each([
    { sides: ['target'] }, { sides: ['source'] }, { sides: ['source', 'target'] },
  ] as const)('of the runner of $sides',
    async ({ sides }) => {
      const { before, hosts, outcome } = await moveToPostCopy(guest);
      const killedAtMs = performance.now();
      await Promise.all(sides.map((side) => stage.killAndRestart(`host-${hosts[side].name}`)));
      await completed(outcome);
      const wholeMs = (performance.now() - killedAtMs).toFixed(0);
      console.info(`${sides.join(' and ')}: whole ${wholeMs} ms after the kill`);
      await guest.expectAt(hosts.target, before, 1);
      for (const side of sides) {
        const wanted = side === 'target'
          ? /"missingPages":[1-9]\d*,.*"post-copy goes on"/ : /"the frozen image is served again"/;
        expect(stage.process(`host-${hosts[side].name}`).log()).toMatch(wanted);
      }
    });

  it.each([
    { side: 'source', octet: 131, goesOn: 'the frozen image is served again' },
    { side: 'target', octet: 132, goesOn: 'post-copy goes on' },
  ] as const)('of the runner of $side, until the lease has stopped its QEMU', async ({ side, octet, goesOn }) => {
    const leased = await stage.guest({ name: `leased-${side}`, octet, failover: 'automatic' });
    const { before, hosts, outcome } = await moveToPostCopy(leased);
    const name = `host-${hosts[side].name}`;
    const runner = stage.process(name);
    await runner.kill();
    await sleep(timing.leaseTtlMs + 2_000);
    await stage.restart(runner);
    await expect.poll(() => stage.process(name).log(), { timeout: 30_000 })
      .toMatch(new RegExp(`"${leased.vm}".*${goesOn}`));
    // Only the target's new lease wakes its QEMU, so the source's is still silent at the adoption.
    if (side === 'source') {
      expect(stage.process(name).log()).toContain(`"vm":"${leased.vm}","runState":"failed"`);
    }
    await completed(outcome);
    await leased.expectAt(hosts.target, before, 1);
    await leased.discard();
  });
});
