import { pino } from 'pino';
import { expect, it, onTestFinished, vi } from 'vitest';
import { EntryQueue } from '../../../client/ledger/entry-queue.ts';
import { vmName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import { vmPaths } from '../../hypervisor/vm-directory.ts';
import type { HostContext } from '../host-context.ts';
import { VmMutex } from '../vm/vm-mutex.ts';
import { CopyGuard } from './copy-guard.ts';
import { HostReplication, type ReplicationOptions } from './replication/host-replication.ts';

it('forgets the entry of a VM whose files have left the host', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const [stays, leaves] = [vmName('db'), vmName('job-1')];
  let names = [stays, leaves];
  const parts = {
    host: 'h1', log: pino({ level: 'silent' }),
    hypervisor: { watchDisks: () => {}, names: async () => names, paths: () => vmPaths('/nonexistent', stays) },
    ledger: {
      watchVm(vm: string, signal: AbortSignal) {
        const queue = new EntryQueue(signal, () => {});
        queue.push({ vm, owner: 'h2' } as VmEntry);
        return queue;
      },
    },
  };
  const replication = new HostReplication(parts as unknown as ReplicationOptions);
  const guard = new CopyGuard({ ...parts, replication } as unknown as HostContext, new VmMutex(), async () => {});
  replication.start();
  await vi.advanceTimersByTimeAsync(2_000);
  expect(guard.entryOf(leaves)).toMatchObject({ vm: leaves });
  names = [stays];
  await vi.advanceTimersByTimeAsync(2_000);
  expect([stays, leaves].map((vm) => guard.entryOf(vm))).toMatchObject([{ vm: stays }, null]);
  await replication.close();
});
