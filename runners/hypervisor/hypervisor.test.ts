import { expect, it, vi } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import { Hypervisor } from './hypervisor.ts';

vi.mock('./guard-process.ts', async (original) =>
  ({ ...await original<object>(), readGuard: async () => ({}), isVmmAlive: async () => true }));

it.each([
  [{ code: 0, signal: null }, true],
  [{ code: 0, signal: null, toldBySignal: 15 }, false],
  [{ code: null, signal: 9 }, false],
])('judges a stop whose monitor fails by the exit %o', async (exit, byGuest) => {
  const hypervisor = new Hypervisor({ vmsDirectory: '/nonexistent', logger: { info: vi.fn() } } as never);
  vi.spyOn(hypervisor, 'monitor').mockRejectedValue(new Error('the monitor is closed'));
  vi.spyOn(hypervisor, 'killVm').mockResolvedValue(exit);
  expect(await hypervisor.stopVm({ vm: vmName('web') })).toEqual({ byGuest });
});
