import { expect, test } from 'vitest';
import { GossipRun } from './gossip-run.ts';

test('runners meet, miss who dies and nobody else, and do the same again for the same seed', async () => {
  const options = { seed: 7, memberCount: 30, lossShare: 0.05 };
  const result = await new GossipRun(options).run();
  expect(result).toMatchObject({ dead: 1, unnoticed: 0, falseDeaths: 0 });
  expect(result.metAfterMs).toBeLessThan(10_000);
  expect(result.detectionMsMax).toBeLessThan(20_000);
  expect(await new GossipRun(options).run()).toEqual(result);
});

// With foca's number of transmissions, one runner misses the death in each of these seeds.
test.each([2, 19])('all learn of a death though a fifth of the datagrams is lost: seed %i', async (seed) => {
  const result = await new GossipRun({ seed, memberCount: 100, lossShare: 0.2 }).run();
  expect(result).toMatchObject({ dead: 1, unnoticed: 0, falseDeaths: 0 });
}, 60_000);
