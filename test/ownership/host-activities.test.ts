/** The check of a VM's identity in a host's activities. */
import { MockActivityEnvironment } from '@temporalio/testing';
import { beforeEach, expect, it, vi } from 'vitest';
import { createHostActivities } from '../../activities/host-activities.ts';
import { identityOf } from '../../contracts/api/expected-vm.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import type { HostContext } from '../../runners/host/host-context.ts';
import { readEntry } from '../../runners/host/migration/ledger-steps.ts';
import { VmMutex } from '../../runners/host/vm/vm-mutex.ts';
import { VmOperations } from '../../runners/host/vm/vm-operations.ts';

const first = { vm: 'db', owner: 'h1', createdAtMs: 1, spec: { project: 'shop' } } as VmEntry;
const later = { ...first, createdAtMs: 2 };
const readVm = vi.fn<() => Promise<VmEntry | null>>();
const hypervisor = { paths: () => ({ directory: '/nonexistent' }) };
const vms = new VmOperations({ host: 'h1', hypervisor, world: { ledger: { readVm } } } as unknown as HostContext, new VmMutex());
const act = async () => 'done';
const refusal = { type: 'vm/unknown', nonRetryable: true };

function run(name: string, step: () => Promise<unknown>, options: object[] = [{ expectedVm: identityOf(first) }]) {
  const activity = createHostActivities({ [name]: step }, readVm)[name] as (...args: unknown[]) => Promise<unknown>;
  return new MockActivityEnvironment().run(activity, { vm: 'db' }, ...options);
}

beforeEach(() => void readVm.mockReset().mockResolvedValue(later));

it('refuses a later VM of the same project', async () => {
  await expect(run('readVmLogs', act)).rejects.toMatchObject(refusal);
});

it('removes the files of a VM whose entry is gone', async () => {
  readVm.mockResolvedValue(null);
  expect(await run('destroyVmFiles', act)).toBe('done');
});

it('needs no ledger for a session, or for a step of an older workflow', async () => {
  expect(await run('commandSession', act)).toBe('done');
  expect(await run('abortSource', act)).toBe('done');
  expect(await run('stopVm', act, [])).toBe('done');
  expect(readVm).not.toHaveBeenCalled();
});

it('refuses a VM that takes the name while the step runs', async () => {
  readVm.mockResolvedValueOnce(first);
  await expect(run('startVm', () => vms.startVm({ version: 1, vm: first.vm, epoch: 1 }))).rejects.toMatchObject(refusal);
});

it('does not bind background work that outlives the step', async () => {
  readVm.mockResolvedValueOnce(first);
  const ended = Promise.withResolvers<void>();
  let background: Promise<VmEntry> | undefined;
  await run('startVm', async () => { background = ended.promise.then(() => vms.ownEntry(first.vm)); });
  ended.resolve();
  expect(await background).toBe(later);
});

it('stops asking a silent ledger when the attempt has ended', async () => {
  readVm.mockRejectedValueOnce(new CodedError('ownership/unreachable', 'it is down'));
  const attempt = new AbortController();
  const world = { ledger: { readVm }, sleep: async () => attempt.abort(new Error('timed out')) };
  await expect(readEntry(world as never, first.vm, attempt.signal)).rejects.toThrow('timed out');
});
