import { describe, expect, test } from 'vitest';
import { hostName, incarnation, vmName } from '../../../contracts/identity.ts';
import type { HostFacts, RunningVm } from '../../../contracts/runner.ts';
import { readCpuOffer } from '../../hypervisor/qemu-offer.ts';
import type { QmpClient } from '../../hypervisor/qmp/client.ts';
import { plainAddress, preflight, refusals, type TargetObservations } from './preflight.ts';

const vm: RunningVm = {
  version: 1, name: vmName('web'), host: hostName('h1'), runState: 'running',
  incarnation: incarnation('0'.repeat(32)), vmmPid: 4, qemuVersion: '7.2.22',
  machineType: 'pc-i440fx-7.2', cpuModel: 'qemu64', vcpuCount: 1, memoryBytes: 2 ** 30,
  disks: [{
    name: 'data', nodeName: 'disk-data', format: 'raw', sizeBytes: 2 ** 31, path: '/d.raw',
    buffered: true,
  }],
  nics: [{
    name: 'net0', macAddress: '52:54:00:00:00:01', address: '198.18.1.10/24', segment: 'lab',
  }],
  boot: { kind: 'kernel', kernel: '/k', initrd: null, commandLine: '' },
  failover: 'none', cpuFlags: ['sse2'], exactnessObstacles: [], balloon: false,
};
const target: HostFacts = {
  version: 1, name: 'h2', migrationAddress: '198.18.2.2', peerPort: 1, lanePort: 2,
  segments: ['lab'], accelerator: 'tcg', qemuVersion: '7.2.22', machineTypes: ['pc-i440fx-7.2'],
  kernelRelease: '6.12', memoryBytes: 8 * 2 ** 30, diskFreeBytes: 9 * 2 ** 30,
  cpuFlags: ['sse2', 'avx'], features: [],
};
const seen: TargetObservations = {
  memory: { tmpfsBytes: 4 * 2 ** 30, ramBytes: 4 * 2 ** 30 }, nicOffloads: [], bootFileObstacle: null,
  cpu: { models: ['qemu64', 'EPYC'], vendor: 'GenuineIntel' },
  diskFreeBytes: 9 * 2 ** 30, namesTaken: [], addressesAnswered: [],
  kernelObstacle: null, volumeObstacles: [],
};

describe('preflight', () => {
  test('accepts a target that has all', () => {
    expect(preflight(vm, target, seen)).toBeNull();
  });

  test.each([
    ['migration/same-host', { host: hostName('h2') }, {}, {}],
    ['vm/not-running', { runState: 'stopped' as const }, {}, {}],
    ['preflight/layout', { exactnessObstacles: ['disk data uses O_DIRECT'] }, {}, {}],
    ['preflight/kernel', {}, {}, { kernelObstacle: 'PAGEMAP_SCAN needs Linux 6.7' }],
    ['preflight/qemu', { machineType: 'pc-i440fx-10.0' }, {}, {}],
    ['preflight/machine', {}, { machineTypes: ['pc-q35-7.2'] }, {}],
    ['preflight/cpu', { cpuFlags: ['avx512f'] }, {}, {}],
    ['preflight/cpu', { cpuModel: 'SierraForest' }, {}, {}],
    ['preflight/cpu', { cpuVendor: 'AuthenticAMD' }, {}, {}],
    ['preflight/cpu', { accelerator: 'kvm' as const }, {}, {}],
    ['preflight/offload', { nicOffloads: ['GUEST_USO4'] }, {}, {}],
    ['preflight/boot-file', {}, {}, { bootFileObstacle: 'h2 does not have the firmware' }],
    ['preflight/memory', {}, {}, { memory: { tmpfsBytes: 2 ** 29, ramBytes: 2 ** 40 } }],
    ['preflight/memory', {}, {}, { memory: { tmpfsBytes: 2 ** 40, ramBytes: 2 ** 30 } }],
    ['preflight/disk', {}, {}, { diskFreeBytes: 2 * 2 ** 30 }],
    ['preflight/segment', {}, { segments: ['other'] }, {}],
    ['preflight/name-taken', {}, {}, { namesTaken: ['/dev/shm/web.ram'] }],
    ['preflight/address-taken', {}, {}, { addressesAnswered: ['198.18.1.10'] }],
  ])('refuses with %s and names what', (code, changedVm, changedTarget, changedSeen) => {
    const refusal = preflight(
      { ...vm, ...changedVm }, { ...target, ...changedTarget }, { ...seen, ...changedSeen },
    );
    expect(refusal?.code).toBe(code);
    expect(refusal?.detail).not.toBe('');
  });

  test('tells a plan every reason, and nothing more of a VM that is there already', () => {
    const poor = { ...target, segments: ['other'], cpuFlags: [] };
    const codes = (of: RunningVm): string[] =>
      refusals(of, poor, { ...seen, memory: { tmpfsBytes: 1, ramBytes: 1 } }).map(({ code }) => code);
    expect(codes(vm)).toEqual(['preflight/cpu', 'preflight/memory', 'preflight/segment']);
    expect(codes({ ...vm, host: hostName('h2') })).toEqual(['migration/same-host']);
  });

  test('admits a thin disk by what it holds', () => {
    const thin = (allocatedBytes: number): RunningVm =>
      ({ ...vm, disks: vm.disks.map((disk) => ({ ...disk, sizeBytes: 2 ** 40, allocatedBytes })) });
    expect(preflight(thin(8 << 20), target, seen)).toBeNull();
    expect(preflight(thin(2 ** 34), target, seen)?.code).toBe('preflight/disk');
  });

  // The shape of an EPYC 7502 under KVM: `max` has no topoext, although the host grants it.
  test.each([[[], null], [['topoext'], 'preflight/cpu']])(
    'takes an EPYC guest unless the model lacks %j there', async (unavailable, code) => {
      const replies: Record<string, unknown> = {
        'query-cpu-model-expansion': {
          model: { name: 'max', props: { sse2: true, topoext: false, vendor: 'AuthenticAMD' } } },
        'query-cpu-definitions': [{ name: 'EPYC', 'unavailable-features': unavailable }],
      };
      const qmp = { execute: async (command: string) => replies[command] } as QmpClient;
      const cpu = await readCpuOffer(qmp, 'kvm');
      const epyc = { ...vm, cpuModel: 'EPYC', cpuVendor: 'AuthenticAMD', cpuFlags: ['sse2', 'topoext'] };
      expect(preflight(epyc, { ...target, cpuFlags: [...cpu.flags] }, { ...seen, cpu })?.code ?? null).toBe(code);
    });

  test('compares versions as numbers, not as text', () => {
    const newer = { ...target, qemuVersion: '10.0.13', machineTypes: ['pc-i440fx-9.2'] };
    expect(preflight({ ...vm, machineType: 'pc-i440fx-9.2' }, newer, seen)).toBeNull();
  });

  test('reads the address of a CIDR', () => {
    expect(plainAddress('198.18.1.10/24')).toBe('198.18.1.10');
    expect(plainAddress('nonsense')).toBeNull();
  });
});
