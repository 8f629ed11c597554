import { expect, test } from 'vitest';
import { CodedError } from '../../../contracts/failures.ts';
import { vmName } from '../../../contracts/identity.ts';
import { VmReconciler } from './vm-reconciler.ts';

const vms = ['a', 'b', 'c'].map((name) => ({ vm: vmName(name) }));

test('a VM that waits holds up no other, and is left alone until it is done', async () => {
  const seen: string[] = [];
  const errors: unknown[] = [];
  const lease = Promise.withResolvers<void>();
  const looks = new VmReconciler({ timeoutMs: 20, log: { error: (what: unknown) => void errors.push(what) } as never });
  const look = async ({ vm }: (typeof vms)[number]): Promise<void> => {
    seen.push(vm);
    if (vm === 'a') await lease.promise;
    if (vm === 'b') throw new Error('no monitor');
    if (vm === 'c') throw new CodedError('vm/unknown', 'it has migrated, which is no error');
  };
  await looks.take(vms, look);
  await looks.take(vms, look);
  expect(seen.join('')).toBe('abcbc');
  expect(errors).toHaveLength(2);
  lease.resolve();
  await lease.promise;
  await new Promise(setImmediate);
  await looks.take(vms, look);
  expect(seen.join('')).toBe('abcbcabc');
});

test('VMs are looked after one after the other', async () => {
  let [inWork, most] = [0, 0];
  await new VmReconciler({ log: { error: () => {} } }).take(vms, async () => {
    inWork += 1;
    most = Math.max(most, inWork);
    await new Promise(setImmediate);
    inWork -= 1;
  });
  expect(most).toBe(1);
});
