/**
 * A real guest whose memory is written straight into the target's, by libfabric over TCP: cards are
 * not needed. Runners that are killed in the middle of it take neither guest nor move along.
 */
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { mib } from '../../contracts/units.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { completed, MoveStage, stageMsMax, until } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';

describeInLab('a move by one-sided writes', () => {
  let stage: MoveStage;
  let guest: StageGuest;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2, hostSettings: { rdma: 'auto' } });
    guest = await stage.guest({ name: 'written', octet: 122, dataMib: 64 });
  }, stageMsMax);
  afterEach(() => stage.endOpenMove(guest.vm), stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  it('brings the guest whole, and says what was not encrypted', async () => {
    const policy = { rdma: true, bandwidthBytesPerSecond: 64_000_000 };
    const { figures } = await guest.moveAndExpect({ policy });
    console.info(JSON.stringify(figures));
    expect(figures.rdma).toMatchObject({ network: 'tcp', problem: null });
    expect(figures.rdma?.bytes).toBeGreaterThan(16 * mib);
  });

  it('is not done for a move that does not ask', async () => {
    expect((await guest.moveAndExpect()).figures.rdma).toBeUndefined();
  });

  it.each(['source', 'target'] as const)('goes on when the %s runner is killed', async (side) => {
    const before = await guest.begin();
    const [source, target] = [await guest.host(), await guest.otherHost()];
    const { migration, outcome } = await stage.move({
      vm: guest.vm, target: target.name,
      policy: { rdma: true, bandwidthBytesPerSecond: 16_000_000 },
    });
    await until('memory is written', async () => {
      const { progress } = (await stage.view(migration)).status;
      return (progress?.rdma?.bytes ?? 0) > 0 || null;
    }, 30_000);
    await stage.killAndRestart(`host-${side === 'source' ? source.name : target.name}`);
    await completed(outcome);
    await guest.expectAt(target, before, 1);
  });
});
