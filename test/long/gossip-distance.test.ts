/** How old the news are that real runners have of each other over a long and bad link. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { GossipView } from '../../contracts/gossip-view.ts';
import { hostName } from '../../contracts/identity.ts';
import { startWan } from '../../lab/network/wan.ts';
import { runProbe } from '../../client/temporal/runs.ts';
import { quantile } from '../../lib/quantile.ts';
import { describeInLab } from '../support/lab-needs.ts';
import { MoveStage, stageMsMax, until } from '../support/move-stage.ts';

const patienceMs = 90_000;

describeInLab('two hosts with a long way between them', () => {
  let stage: MoveStage;
  const seed = Math.floor(Math.random() * 2 ** 31);
  beforeAll(async () => {
    console.log(`gossip-distance.test.ts: seed ${seed}`);
    const way = { rateBytesPerSecond: null, rttMs: 150, lossShare: 0.05, seed };
    stage = await MoveStage.raise({ hostCount: 2, prepare: async (lab) => { await startWan(lab, way); } });
  }, stageMsMax);
  afterAll(() => stage.lower(), stageMsMax);

  it('know of each other what was true less than 5 s ago (P99)', async () => {
    const ask = (): Promise<readonly GossipView[]> => runProbe(stage.client, {
      type: 'hearHosts', workflowId: stage.freshRequest(),
      input: { version: 1, request: 'r1', hosts: stage.lab.plan.hosts.map(({ name }) => hostName(name)) } });
    const agesNow = async (): Promise<readonly number[]> => (await ask())
      .flatMap(({ heard }) => heard.flatMap(({ room }) => (room === null ? [] : [room.ageMs])));
    await until('both hear each other', async () => ((await agesNow()).length === 2 ? true : null), patienceMs);
    // Also of one that is suspected for a moment: of two hosts no third one can say that it is there.
    const ages: number[] = [];
    for (let look = 0; look < 150; look += 1) {
      const found = await agesNow();
      ages.push(...found, ...Array.from({ length: 2 - found.length }, () => Infinity));
      await sleep(100);
    }
    const [median, p99, worst] = [0.5, 0.99, 1].map((part) => (ages.length === 0 ? Infinity : quantile(ages, part)));
    console.log(`150 ms apart, 5 % lost: news are ${median} ms old, P99 ${p99}, at worst ${worst}`);
    expect(p99).toBeLessThan(5_000);
    expect(worst).toBeLessThan(30_000);
  });
});
