import { expect, it } from 'vitest';
import { listOperations } from '../../../client/operations/tasks.ts';
import type { Call } from '../operation.ts';
import { sharedReads } from '../shared-reads.ts';
import { runHandlers } from './runs.ts';

/** Only run 300 is of the project `shop`. */
function clusterWith(runCount: number) {
  const seen = { readCount: 0 };
  async function* list() {
    for (let n = 0; n < runCount; n += 1) {
      seen.readCount += 1;
      yield {
        type: 'migrateVm', workflowId: `migrate/vm${n}/r`, runId: 'run', startTime: new Date(0),
        memo: { project: n === 300 ? 'shop' : 'other' },
      };
    }
  }
  const server = { backend: { temporal: async () => ({ workflow: { list } }) }, services: { shared: sharedReads(() => 0) } };
  const listFor = (own: string) => runHandlers.find(({ definition }) => definition === listOperations)!
    .run!({ ...server, may: (project: string) => project === own } as unknown as Call, {} as never);
  return { seen, listFor };
}

it("limits the list of running operations after it has left out other projects'", async () => {
  const { listFor } = clusterWith(301);
  expect(await listFor('shop')).toMatchObject({ running: [{ vm: 'vm300' }], isComplete: true });
  expect(await listFor('other')).toMatchObject({ running: { length: 200 }, isComplete: false });
});

it('reads one page of runs for all callers, and says that there may be more', async () => {
  const { seen, listFor } = clusterWith(10_000);
  const [ofShop] = [await listFor('shop'), await listFor('bank')];
  expect(seen.readCount).toBe(1_000);
  expect(ofShop).toMatchObject({ running: [{ vm: 'vm300' }], isComplete: false });
});
