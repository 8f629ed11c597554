/** Whose memory may serve for a VM that comes. */
import { describe, expect, it } from 'vitest';
import { vmName } from '../../../contracts/identity.ts';
import type { VmName } from '../../../contracts/identity.ts';
import type { HostContext } from '../host-context.ts';
import { findPageGroup } from './page-group.ts';

/** Groups of VMs that run here, and of those that left something. */
const running: Readonly<Record<string, string | undefined>> = {
  web: 'shop', sibling: 'shop', stranger: 'bank', loner: undefined,
};
const left: Readonly<Record<string, string | undefined>> = { moved: 'shop', other: 'bank' };

const context = (pageGroups = true): HostContext => ({
  config: { pageGroups },
  hypervisor: {
    living: () => Promise.resolve([...Object.keys(running), 'ending'].map(vmName)),
    spec: (vm: VmName) => (vm in running ? Promise.resolve({ pageGroup: running[vm] })
      : Promise.reject(new Error('it ended just now'))),
    identity: (vm: VmName) => Promise.resolve({ memoryPath: `/m/${vm}.ram` }),
  },
  baselines: {
    list: () => Promise.resolve(Object.keys(left).flatMap((vm) => [
      { place: 'memory', vm, path: `/b/${vm}.memory` }, { place: 'disk', vm, path: `/b/${vm}.raw` },
    ])),
  },
  world: { ledger: { readVm: (vm: VmName) => Promise.resolve({ spec: { pageGroup: left[vm] } }) } },
} as unknown as HostContext);

describe('the page group of a VM', () => {
  it('has the others of that name, and the memory of those that left', async () => {
    expect(await findPageGroup(context(), { name: vmName('web'), pageGroup: 'shop' }))
      .toEqual({ name: 'shop', memoryPaths: ['/m/sibling.ram', '/b/moved.memory'] });
  });

  it('has its base images, and without a name nothing else', async () => {
    expect(await findPageGroup(context(), { name: vmName('loner') }, [null, '/i/debian']))
      .toEqual({ name: 'vm/loner', memoryPaths: ['/i/debian'] });
  });

  it('is none for a VM that names none, and where the host forbids them', async () => {
    expect(await findPageGroup(context(), { name: vmName('loner') })).toBeNull();
    const forbidden = context(false);
    expect(await findPageGroup(forbidden, { name: vmName('web'), pageGroup: 'shop' })).toBeNull();
  });
});
