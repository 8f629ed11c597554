import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { TakenPoint } from '../../../../contracts/recovery/protection.ts';
import type { Labels } from './capture-session.ts';
import { GroupCut } from './group-cut.ts';

const set = { id: 'shop-1', members: ['db', 'web'] };

function member() {
  const seen: { steps: string[]; labels?: Labels } = { steps: [] };
  const cut = new GroupCut({
    set,
    pauseNetwork: (during) => {
      seen.steps.push('shut');
      return during().finally(() => seen.steps.push('open'));
    },
    takePoint: async (quiescer) => {
      seen.labels = await quiescer(async () => void seen.steps.push('snapshot'));
      return { vm: 'db' } as TakenPoint;
    },
  });
  return { seen, cut };
}

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test('keeps the network shut from before its snapshot until the release', async () => {
  const { seen, cut } = member();
  await cut.step('prepare');
  expect(seen.steps).toEqual([]);
  await cut.step('cut');
  expect(seen.steps).toEqual(['shut', 'snapshot']);
  await cut.step('release');
  expect(seen).toEqual({ steps: ['shut', 'snapshot', 'open'], labels: { group: set } });
});

test.each([
  [['prepare'], ['snapshot']],
  [['prepare', 'cut'], ['shut', 'snapshot', 'open']],
] as const)('takes a point outside the set if nothing follows %j', async (told, steps) => {
  const { seen, cut } = member();
  for (const step of told) await cut.step(step);
  await vi.runAllTimersAsync();
  await expect(cut.step('release')).rejects.toMatchObject({ code: 'replication/group' });
  expect(seen).toEqual({ steps, labels: {} });
});
