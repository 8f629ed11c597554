/** Real moves over shaped links: one keeps to its share, one takes the connections that it needs. */
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { limitFlows, limitRate } from '../../lab/network/network.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax } from '../support/move-stage.ts';
import type { StageGuest } from '../support/move-stage.ts';

const linkBytesPerSecond = 5_000_000;
const policy = { postCopy: 'never', downtimeBudgetMs: 20_000 } as const;

describeInLab('a move over a shaped link', () => {
  let stage: MoveStage;
  let guest: StageGuest;

  beforeAll(async () => {
    stage = await MoveStage.raise({ hostCount: 2 });
    guest = await stage.guest({ name: 'modest', octet: 141, outsideEveryMs: 200 });
  }, stageMsMax);
  afterEach(() => stage.endOpenMove(guest.vm), stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  const move = async (more: { readonly sharePercent?: number }) => {
    const { figures } = await guest.moveAndExpect({ policy: { ...policy, ...more } });
    const { bytesOnWire, totalMs, path, connections } = figures;
    const takenPart = bytesOnWire / (totalMs / 1_000) / linkBytesPerSecond;
    console.info(JSON.stringify({ takenPart, totalMs, path, connections }));
    return { takenPart, path, connections };
  };

  it('leaves what is beyond its share to others', async () => {
    await limitRate(await guest.host(), linkBytesPerSecond);
    const { takenPart, path } = await move({ sharePercent: 40 });
    // The probe and the last pass take all of the link.
    expect(takenPart).toBeLessThan(0.55);
    expect(takenPart).toBeGreaterThan(0.25);
    expect(path?.jitterMs).toBeGreaterThan(0);
  });

  it('takes more connections where each is limited', async () => {
    await limitFlows(await guest.host(), { each: linkBytesPerSecond / 8, all: linkBytesPerSecond });
    const { takenPart, connections } = await move({});
    expect(connections?.reason).toBe('flow-limit');
    expect(takenPart, 'two connections carry a quarter').toBeGreaterThan(0.4);
  });
});
