import { setImmediate as settle } from 'node:timers/promises';
import { expect, it } from 'vitest';
import { vmName } from '../../../contracts/identity.ts';
import type { Protection } from '../../../contracts/recovery/protection.ts';
import { WitnessLeases } from './witness-leases.ts';

const entry = (branch = 'b1', fencing = 'witness') =>
  ({ vm: vmName('db'), protection: { branch, fencing } as Protection });

function witness() {
  const world = { nowMs: 1_000, store: async (): Promise<boolean> => false };
  const leases = new WitnessLeases(
    { boottimeMs: async () => world.nowMs, isSealed: () => world.store(), log: { warn: () => {} } });
  return { world, leases };
}

it('limits only witnessed VMs', async () => {
  expect(await witness().leases.endsAtMs(entry('b1', 'manual'))).toBe(Infinity);
});

it('counts from the request, however late the answer', async () => {
  const { world, leases } = witness();
  world.store = async () => {
    world.nowMs += 20_000;
    return false;
  };
  expect(await leases.endsAtMs(entry())).toBe(31_000);
});

it.each([
  ['finds a seal', async () => true],
  ['gets an error', () => Promise.reject(new Error('away'))],
  ['gets no answer', () => new Promise<boolean>(() => {})],
])('keeps the lease, and does not extend it, when it %s', async (_name, store) => {
  const { world, leases } = witness();
  await leases.endsAtMs(entry());
  Object.assign(world, { nowMs: 10_000, store });
  await leases.endsAtMs(entry());
  await settle();
  expect(await leases.endsAtMs(entry())).toBe(31_000);
});

it('does not carry a lease over to another branch, and regains an expired one', async () => {
  const { world, leases } = witness();
  await leases.endsAtMs(entry());
  world.store = () => Promise.reject(new Error('away'));
  expect(await leases.endsAtMs(entry('b2'))).toBe(0);
  Object.assign(world, { nowMs: 60_000, store: async () => false });
  expect(await leases.endsAtMs(entry('b2'))).toBe(90_000);
});
