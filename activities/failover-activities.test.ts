import { expect, it } from 'vitest';
import { hostName, vmName } from '../contracts/identity.ts';
import type { HostView, Ledger, VmEntry } from '../contracts/ownership.ts';
import { gib } from '../contracts/units.ts';
import { failoverSteps } from './failover-activities.ts';
import { SiteSteps } from './site-steps.ts';

const host = (name: string, silentForMs: number): HostView => ({
  facts: { name, memoryBytes: 8 * gib, diskFreeBytes: gib, segments: [], machineTypes: ['pc'],
    cpuFlags: [], features: ['direct-engine'] },
  silentForMs,
}) as unknown as HostView;
const vmOn = (owner: string, name: string): VmEntry => ({
  vm: vmName(name), phase: 'owned', owner: hostName(owner), epoch: 1, desired: 'running',
  spec: { name, disks: [{ volume: { kind: 'shared' } }], nics: [], boot: { kind: 'kernel' },
    memoryBytes: 3 * gib, machineType: 'pc', failover: 'automatic' },
}) as unknown as VmEntry;

it('says which host is silent, if only that one was asked for', async () => {
  const entry = vmOn('a', 'db');
  const ledger = {
    readVm: async () => entry, listVms: async () => [],
    listHosts: async () => [host('a', 60_000), host('b', 60_000), host('c', 0)],
  } as unknown as Ledger;
  const { planFailover } = failoverSteps({ ledger, sites: new SiteSteps(null) });
  await expect(planFailover({ vm: entry.vm, epoch: 1, to: hostName('b') }))
    .rejects.toMatchObject({ code: 'evacuation/no-target', detail: 'b is not heard from' });
});

it('spreads the VMs of a host whose failovers begin side by side', async () => {
  const entries = ['web', 'db', 'mail', 'app'].map((name) => vmOn('a', name));
  const ledger = {
    readVm: async (vm: string) => entries.find((one) => one.vm === vm),
    listVms: async () => entries,
    listHosts: async () => [host('a', 60_000), host('b', 0), host('c', 0)],
  } as unknown as Ledger;
  const { planFailover } = failoverSteps({ ledger, sites: new SiteSteps(null) });
  const targetOf = async (vm: VmEntry['vm']): Promise<string> =>
    (await planFailover({ vm, epoch: 1, to: null })).to;
  // Two of 3 GiB are all that one of 8 GiB takes.
  expect(await Promise.all(entries.map(({ vm }) => targetOf(vm)))).toEqual(['c', 'c', 'b', 'b']);
  // Who comes later finds the same place, whatever was given away meanwhile.
  entries[3] = { ...entries[3]!, owner: hostName('b'), epoch: 2 };
  expect(await targetOf(vmName('db'))).toBe('c');
});
