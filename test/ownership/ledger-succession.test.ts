/** Members of a ledger in one process: what a leader that was cut off may say, and what is lost. */
import { afterEach, expect, test } from 'vitest';
import type { LedgerEvent } from '../../contracts/ownership.ts';
import { vmName } from '../../contracts/identity.ts';
import { GroupDisk } from '../../runners/group/group-disk.ts';
import { memoryStorage } from '../../runners/testing/memory-storage.ts';
import type { MemoryStorage } from '../../runners/testing/memory-storage.ts';
import { RaftLoop } from '../../runners/group/raft/loop.ts';
import { LedgerCore, systemMoment } from '../../runners/ledger/core.ts';
import { LedgerGroup } from '../../runners/ledger/ledger-group.ts';
import { asHost, control, hostA, joinHost, must, silent, spec, vm, vmm } from '../support/ledger-fixtures.ts';

interface Member {
  readonly storage: MemoryStorage;
  readonly loop: RaftLoop;
  readonly group: LedgerGroup;
  core: LedgerCore | null;
}

const members = new Map<number, Member>();
/** They hear nobody, and nobody hears them. */
const away = new Set<number>();

async function join(id: number, storage = memoryStorage()): Promise<void> {
  const onBroken = (error: Error): void => { throw error; };
  const disk = await GroupDisk.open({ storage, logger: silent, onBroken });
  const send = (to: number, frame: Buffer): void => {
    setImmediate(() => {
      // What a member of an earlier life still says would promise what its disk has lost.
      const isHeard = members.get(id)?.loop === loop && !away.has(id) && !away.has(to);
      if (isHeard) members.get(to)?.loop.receive(frame);
    });
  };
  const loop = new RaftLoop({ disk, links: { send }, onBroken });
  const group = new LedgerGroup({
    loop, id, group: 1, founders: [1, 2, 3], known: [], now: systemMoment, logger: silent,
    isDiskFull: () => disk.isFull, compactEveryBytes: 300_000,
    onLead: (log) => { member.core = new LedgerCore(log, { logger: silent }); },
    onFollow: () => { member.core = null; },
  });
  const member: Member = { storage, loop, group, core: null };
  members.set(id, member);
}

const deciders = (): number[] =>
  [...members].filter(([id, { core }]) => core !== null && !away.has(id)).map(([id]) => id);

async function decider(): Promise<{ readonly id: number; readonly core: LedgerCore }> {
  await expect.poll(deciders, { timeout: 15_000 }).toHaveLength(1);
  const [id = 0] = deciders();
  return { id, core: members.get(id)?.core as LedgerCore };
}

const create = (name: string): LedgerEvent =>
  ({ kind: 'create', vm: vmName(name), host: hostA, spec: spec({ name: vmName(name) }) });

afterEach(() => {
  for (const { loop } of members.values()) loop.close();
  members.clear();
  away.clear();
});

test('a leader that was cut off prolongs no lease, and its successor counts all of them anew', async () => {
  for (const id of [1, 2, 3]) await join(id);
  const first = await decider();
  await must(first.core.propose([joinHost(hostA)], asHost(hostA)));
  await must(first.core.propose(
    [create(vm), { kind: 'desire', vm, epoch: 1, desired: 'running' }], control));
  await must(first.core.propose(
    [{ kind: 'started', vm, epoch: 1, incarnation: vmm(1), imageStamp: null }], asHost(hostA)));
  const renew: LedgerEvent = { kind: 'renew', vm, epoch: 1 };
  await must(first.core.propose([renew], asHost(hostA)));
  const cutAtMs = performance.now();
  away.add(first.id);
  // Nothing of this is written, and still it must not be answered.
  const late = first.core.propose([renew], asHost(hostA));
  const read = first.core.confirm();
  await Promise.all([
    expect(late).rejects.toMatchObject({ code: 'ownership/unreachable' }),
    expect(read).rejects.toMatchObject({ code: 'ownership/unreachable' }),
  ]);
  const second = await decider();
  expect(second.id).not.toBe(first.id);
  expect(second.core.state.leaseRenewedAtMs(vm)).toBeGreaterThan(cutAtMs);
  expect(second.core.readVm(vm)).toMatchObject({ owner: hostA, lastStarted: 1 });
}, 60_000);

test('who was away for long gets the state, and all begin again with what their disks have', async () => {
  for (const id of [1, 2, 3]) await join(id);
  const { id, core } = await decider();
  await must(core.propose([joinHost(hostA)], asHost(hostA)));
  const absent = id % 3 + 1;
  away.add(absent);
  for (let number = 1; number <= 700; number += 1) {
    await must(core.propose([create(`vm-${number}`)], control));
  }
  away.delete(absent);
  const indexes = (): number[] => [...members.values()].map(({ group }) => group.index);
  await expect.poll(indexes, { timeout: 15_000 }).toEqual([701, 701, 701]);
  const disks = [...members].map(([one, { storage, loop }]) => {
    loop.close();
    return [one, storage.losePower(() => 0)] as const;
  });
  members.clear();
  for (const [one, storage] of disks) await join(one, storage);
  const again = await decider();
  expect(again.core.listVms()).toHaveLength(700);
  await must(again.core.propose([create('vm-701')], control));
}, 60_000);
