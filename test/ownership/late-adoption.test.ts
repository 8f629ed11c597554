import { expect, it, vi } from 'vitest';
import { hostA, hostB, silent, spec, vm } from '../support/ledger-fixtures.ts';
import { OwnershipReconciler } from '../../runners/host/vm/ownership-reconciler.ts';
import { VmMutex } from '../../runners/host/vm/vm-mutex.ts';

vi.mock('../../runners/host/vm/unmarked-files.ts', () => ({ markFiles: async () => undefined }));

it.each([
  ['opens the NICs once', {}, 1],
  ['opens none under a later epoch', { epoch: 3 }, 0],
  ['opens none for another owner', { owner: hostB }, 0],
])('when a VM that its lease had paused at its adoption runs again, %s', async (_, change, openCount) => {
  const entry = { vm, spec: spec(), phase: 'owned', owner: hostA, epoch: 2, lastStarted: 2, desired: 'running' };
  const [seen, ledger, openNics] = [{ vm, runState: 'failed' }, { readVm: async () => ({ ...entry }) }, vi.fn()];
  const reconciler = new OwnershipReconciler({
    host: hostA, log: silent, ledger, world: { ledger }, isHeld: () => false, gatesOf: async () => ({ openNics }),
    hypervisor: { adopt: async () => ({ running: [seen], stopped: [] }), look: async () => seen },
  } as never, { turns: new VmMutex(), sources: new Set(), targets: new Set(), autonomy: { holds: async () => false } } as never);
  await reconciler.adopt();
  await reconciler.completeAdoption(vm);
  expect(openNics).not.toHaveBeenCalled();
  Object.assign(entry, change);
  seen.runState = 'running';
  await reconciler.completeAdoption(vm);
  await reconciler.completeAdoption(vm);
  expect(openNics).toHaveBeenCalledTimes(openCount);
});

it('waits for all unresponsive VMMs at once, and adopts the others meanwhile', async () => {
  const running = ['failed', 'failed', 'running'].map((runState, at) => ({ vm: `vm${at}`, runState }));
  const timeout = Promise.withResolvers<object>();
  const look = vi.fn(async (name: string) => (name === 'vm2' ? running[2] : timeout.promise));
  const onAdopted = vi.fn();
  const adopted = new OwnershipReconciler({
    host: hostA, log: silent, world: { ledger: { readVm: async () => null } }, isHeld: () => false,
    hypervisor: { adopt: async () => ({ running, stopped: [] }), look },
  } as never, { turns: new VmMutex(), autonomy: { holds: async () => false } } as never).adopt().then(onAdopted);
  await expect.poll(() => look).toHaveBeenCalledTimes(3);
  expect(onAdopted).not.toHaveBeenCalled();
  timeout.resolve({ runState: 'failed' });
  await adopted;
});
