import { expect, it } from 'vitest';
import type { Call } from '../operation.ts';
import { runOperations } from './runs.ts';

async function* list() {
  for (let n = 0; n <= 300; n += 1) {
    yield {
      type: 'migrateVm', workflowId: `migrate/vm${n}/r`, runId: 'run', startTime: new Date(0),
      memo: { project: n === 300 ? 'shop' : 'other' },
    };
  }
}
const listFor = (own: string) => runOperations.find(({ id }) => id === 'listOperations')!.run({
  backend: { temporal: async () => ({ workflow: { list } }) }, may: (project: string) => project === own,
} as unknown as Call, {} as never);

it("limits the list of running operations after it has left out other projects'", async () => {
  expect(await listFor('shop')).toMatchObject({ running: [{ vm: 'vm300' }] });
  expect(await listFor('other')).toHaveProperty('running.length', 200);
});
