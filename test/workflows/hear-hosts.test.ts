/** `hearHosts` against a time-skipping server: those answer who can. */
import { afterAll, describe, expect, it } from 'vitest';
import type { GossipedHost } from '../../contracts/host-capacity.ts';
import { hostName, requestId } from '../../contracts/identity.ts';
import { hearHosts } from '../../client/temporal/gossip-view.ts';
import { FakeDatacentre } from './support/fake-datacentre.ts';
import { allWorkers, timeSkippingBench } from './support/workbench.ts';
import type { Bench } from './support/workbench.ts';

const bench: Bench = await timeSkippingBench();
if (bench.env === null) console.warn(`skipped: time-skipped workflow tests need ${bench.missing}`);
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
    const ask = (request: string, ...hosts: (typeof hostA)[]) =>
      hearHosts(env.client, { version: 1, request: requestId(request), hosts });
    expect(await ask('r1', hostA, gone, hostB)).toEqual([{ by: hostA, heard }, { by: hostB, heard: [] }]);
    expect(await ask('r2', gone)).toEqual([]);
    await workers.stop();
    await centre.close();
  });
});
