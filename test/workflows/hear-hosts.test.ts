/** `hearHosts` for runners that do not report. The client's limit is in real time. */
import { afterAll, describe, expect, it } from 'vitest';
import type { GossipedHost } from '../../contracts/host-capacity.ts';
import { hostName } from '../../contracts/identity.ts';
import { hearHosts } from '../../client/host-status/gossip.ts';
import type { HostView } from '../../contracts/ownership.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { allWorkers, devServerBench } from './support/workbench.ts';
import type { Bench } from './support/workbench.ts';

const bench: Bench = await devServerBench();
if (bench.env === null) console.warn(`skipped: this test needs ${bench.missing}`);
const [hostA, hostB, gone] = [hostName('host-a'), hostName('host-b'), hostName('host-gone')];

describe.skipIf(bench.env === null)('hearHosts', () => {
  const env = bench.env!;
  afterAll(() => env.teardown());

  it('answers with what hosts have heard, and waits for none that is gone', async () => {
    const centre = await FakeDatacentre.open();
    const workers = await allWorkers({ env, centre });
    const room = { memoryFreeBytes: 2 ** 33, coreCount: 8, load: 0.25, ageMs: 700 };
    const heard: GossipedHost[] = [{ host: hostB, isUp: true, room }, { host: gone, isUp: false, room: null }];
    centre.heard.set(hostA, heard);
    const backend = { ledger: async () => centre.control, temporal: async () => env.client };
    const ask = (...hosts: string[]) => hearHosts({ backend },
      hosts.map((name) => ({ facts: { name, features: ['gossip'] }, silentForMs: 0 }) as HostView));
    // A worker that is still starting misses that limit.
    await expect.poll(() => ask(hostA, gone, hostB), { timeout: 50_000 })
      .toEqual([{ by: hostA, heard }, { by: hostB, heard: [] }]);
    expect(await ask(gone)).toEqual([]);
    await workers.stop();
    await centre.close();
  });
});
