import { pino } from 'pino';
import { expect, test, vi } from 'vitest';
import { hostName, incarnation, vmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { isLeasePaused } from '../fencing/lease-keeper.ts';
import type { HostContext } from '../host-context.ts';
import { isLastStarted } from './ownership-steps.ts';
import { VmMutex } from './vm-mutex.ts';
import { VmOperations } from './vm-operations.ts';

vi.mock('../fencing/lease-keeper.ts', { spy: true });

const [ours, other] = [incarnation('1'.repeat(32)), incarnation('2'.repeat(32))];

test.each([
  ['it is named', ours, 4, { startedBy: ours, lastStarted: 4 }, true],
  ['its runner died before it was stamped', ours, 3, { startedBy: ours, lastStarted: 4 }, true],
  ['the start after it was declined', ours, 4, { startedBy: null, lastStarted: 4 }, true],
  ['another has started since', ours, 4, { startedBy: other, lastStarted: 5 }, false],
  ['another is named', ours, 4, { startedBy: other, lastStarted: 4 }, false],
  ['it is older than that', ours, 3, { startedBy: null, lastStarted: 4 }, false],
  ['it never ran', ours, null, { startedBy: null, lastStarted: 0 }, false],
  ['there is none', null, null, { startedBy: null, lastStarted: 0 }, false],
])('an image is the last one when %s: %#', (_what, image, imageStamp, entry, isLast) => {
  expect(isLastStarted({ incarnation: image, imageStamp }, entry)).toBe(isLast);
});

test('a VM that ran elsewhere boots here at once, whatever is left of it and answers nobody', async () => {
  const [vm, done] = [vmName('web'), [] as string[]];
  const note = (name: string) => async () => { done.push(name); };
  const entry = {
    vm, phase: 'owned', owner: hostName('h1'), epoch: 3, lastStarted: 2, startedBy: other,
  } as VmEntry;
  const vms = new VmOperations({
    log: pino({ level: 'silent' }), noteEnded: note('noted'),
    memory: { admit: (_guest: unknown, launch: () => unknown) => { done.push('room'); return launch(); } },
    gatesOf: async () => ({
      raise: note('raise'), bindLease: note('lease'), openNics: note('network') }),
    hypervisor: {
      // Its lease has stopped the image from which it had left.
      look: () => new Promise(() => undefined), identity: async () => ({ incarnation: ours, imageStamp: 1 }),
      paths: () => ({ directory: '/nonexistent' }),
      killVm: note('kill'), spec: async () => ({ memoryBytes: 1 }), stampImage: note('stamp'),
      startCold: async () => ({ cont: note('cont'), announceSelf: () => Promise.resolve() }),
    },
    world: { ledger: { propose: async () => [{ accepted: true }] } },
  } as unknown as HostContext, new VmMutex());
  expect(await vms.start(entry)).toMatchObject({ runState: 'running', epoch: 3 });
  expect(done).toEqual(['kill', 'raise', 'room', 'raise', 'stamp', 'lease', 'cont', 'network', 'noted']);
});

test.each([true, false])('a guard that misses one question about its lease is asked again: %s', async (answer) => {
  vi.mocked(isLeasePaused).mockReset().mockResolvedValueOnce(null).mockResolvedValueOnce(answer);
  const vms = new VmOperations({
    readNote: async () => ({ side: 'source', stage: 'handed-over', epoch: 4 }),
    hypervisor: { identity: async () => ({ imageStamp: 4 }), paths: () => ({ guardSocket: '/nonexistent' }) },
  } as unknown as HostContext, new VmMutex());
  expect(await vms.isFencedSource(vmName('web'))).toBe(answer);
  expect(isLeasePaused).toHaveBeenCalledTimes(2);
});
