import { pino } from 'pino';
import { describe, expect, it } from 'vitest';
import { CodedError } from '../../../contracts/failures.ts';
import { vmName } from '../../../contracts/identity.ts';
import type { RunningVm } from '../../../contracts/runner.ts';
import type { HostContext } from '../host-context.ts';
import { withNewVmm } from './incoming-vmm.ts';

const running = {
  name: vmName('web'), memoryBytes: 1_000,
  disks: [{ sizeBytes: 70, allocatedBytes: 7 }, { sizeBytes: 9, shared: {} }],
} as unknown as RunningVm;

/** A host that has kept something of the VM, or not; what is restored is gone afterwards. */
function hostWith(options: { kept: boolean; startsWithBaseline?: boolean }) {
  const wishes: unknown[] = [];
  let { kept } = options;
  const context = {
    log: pino({ level: 'silent' }),
    memory: {
      admit: (wish: unknown, launch: () => unknown) => { wishes.push(wish); return launch(); },
    },
    baselines: {
      makeRoom: async (_vm: unknown, wish: unknown) => { wishes.push(wish); },
      restore: async () => {
        const had = kept;
        kept = false;
        return had;
      },
    },
    hypervisor: {
      createTarget: async ({ fill }: { fill: (ground: unknown) => Promise<void> }) => {
        const had = kept;
        await fill({});
        if (had && options.startsWithBaseline === false) {
          throw new CodedError('vm/start-failed', 'it does not like the image');
        }
        return {};
      },
    },
    switchedOff: () => [],
  } as unknown as HostContext;
  return { context, wishes };
}

describe('a new VMM for a VM that comes', () => {
  it.each([true, false])('is filled when something was kept (%s)', async (kept) => {
    const { context, wishes } = hostWith({ kept });
    const seen: boolean[] = [];
    await withNewVmm(context, { running, epoch: 2 }, async ({ isFilled }) => { seen.push(isFilled); });
    expect(seen).toEqual([kept]);
    expect(wishes).toEqual([
      { memoryBytes: 0, diskBytes: 7 }, { vm: 'web', memoryBytes: 1_000, isArrival: true }]);
  });

  it('is another, empty one when the filled one does not start', async () => {
    const { context } = hostWith({ kept: true, startsWithBaseline: false });
    const seen: boolean[] = [];
    await withNewVmm(context, { running, epoch: 2 }, async ({ isFilled }) => { seen.push(isFilled); });
    expect(seen).toEqual([false]);
  });

  it('is another, empty one when the filled one can not be prepared; that one is the last', async () => {
    const { context } = hostWith({ kept: true });
    const seen: boolean[] = [];
    const prepare = async ({ isFilled }: { isFilled: boolean }): Promise<void> => {
      seen.push(isFilled);
      throw new CodedError('engine/failed', `attempt ${seen.length}`);
    };
    await expect(withNewVmm(context, { running, epoch: 2 }, prepare)).rejects.toThrow(/attempt 2/);
    expect(seen).toEqual([true, false]);
  });
});
