import { expect, it, vi } from 'vitest';
import { whileStopped } from './edit-vm.ts';
import { LifecycleRun } from './lifecycle-run.ts';

const { startVm, patched } = vi.hoisted(() => ({ startVm: vi.fn(), patched: vi.fn() }));
vi.mock('@temporalio/workflow', async (original) => ({
  ...await original<object>(), patched, setHandler: vi.fn(), setCurrentDetails: vi.fn(),
  CancellationScope: { nonCancellable: (work: () => unknown) => work() },
}));
vi.mock('../step-options.ts', async (original) => ({
  ...await original<object>(), controlSteps: { desire: async () => ({ host: 'h1', epoch: 1 }) },
  hostSteps: () => ({ startVm }), stopSteps: () => ({ stopVm: vi.fn() }),
}));

const fail = () => Promise.reject(new Error('failed'));

it.each([
  ['starts the VM if the work fails', fail, true, 1],
  ['does not start it again if a later step fails', undefined, true, 1],
  ['starts it again in a history from before the patch', undefined, false, 2],
])('%s', async (_, work, isPatched, startCount) => {
  startVm.mockClear();
  patched.mockReturnValue(isPatched);
  const run = new LifecycleRun('web' as never, 'restore');
  expect(await run.outcomeOf(() => whileStopped(run, { vm: 'web', graceMs: 0 } as never, work).then(fail)))
    .toMatchObject({ kind: 'failed', compensationFailures: [] });
  expect(startVm).toHaveBeenCalledTimes(startCount);
});
