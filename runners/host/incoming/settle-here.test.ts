import { beforeEach, describe, expect, it } from 'vitest';
import { hostName, migrationId, requestId, vmName } from '../../../contracts/identity.ts';
import type { HostName } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { FaultPoints } from '../../fault-injection/fault-points.ts';
import type { HostContext } from '../host-context.ts';
import { settleAlone, settleHere } from './settle-here.ts';

const vm = vmName('web');
const migration = migrationId(vm, requestId('r1'));
const settle = { kind: 'settle', vm, migration, epoch: 5, missingPageCount: 0 };

describe('Settle by the target', () => {
  const points = new FaultPoints();
  let [said, nowMs]: [unknown[], number] = [[], 0];
  const context = {
    points, readNote: async () => null,
    world: {
      nowMs: () => nowMs,
      ledger: { propose: async (events: unknown[]) => {
        said.push(...events);
        return [{ accepted: true }];
      } },
    },
  } as unknown as HostContext;
  beforeEach(() => { [said, nowMs] = [[], 1_000]; });

  it('waits at its fault point, and says nothing where no move is known', async () => {
    await settleHere(context, { vm, migration: null, epoch: 5 });
    const held = Promise.withResolvers<void>();
    points.arm('target/settle/before', vm, held.resolve);
    const settled = settleHere(context, { vm, migration, epoch: 5 });
    await held.promise;
    expect(said).toEqual([]);
    points.release('target/settle/before', vm);
    await settled;
    expect(said).toEqual([settle]);
  });

  const lookAt = (previous: HostName | null, state = 'whole') => {
    const arrival = { migration, epoch: 4,
      move: { isChecked: true, session: { snapshot: () => ({ state }) } } } as never;
    const entry = { vm, migration, epoch: 5, previous } as VmEntry;
    return async (at: number) => {
      nowMs = at;
      await settleAlone(context, entry, arrival);
      return said.length;
    };
  };
  it('leaves control its time', async () => {
    const at = lookAt(hostName('h1'));
    expect([await at(9_000), await at(8_999 + timing.settleSelfDecisionMs)]).toEqual([0, 0]);
    expect(await at(9_000 + timing.settleSelfDecisionMs)).toBe(1);
  });
  it('comes at once for a VM from another site, and never while pages are missing', async () => {
    expect(await lookAt(null, 'post-copy')(9_000)).toBe(0);
    expect(await lookAt(null)(9_000)).toBe(1);
  });
});
