import { expect, test } from 'vitest';
import { hostName } from '../identity.ts';
import { completeSpec } from '../input/vm-defaults.ts';
import { parseVmRequest, type VmRequest } from '../input/vm-request.ts';
import { gib } from '../units.ts';
import { editedRequest, editObstacle, type SpecChanges } from './edit.ts';
import { hardwareNeeds, hardwareObstacle } from './hardware.ts';

const complete = (request: VmRequest) => completeSpec(request, {
  host: hostName('h1'), machineType: 'pc-q35-7.2', cpuModel: 'Westmere', segments: ['lab'],
  macAddresses: ['52:54:00:00:00:01', '52:54:00:00:00:02'], cloudInitNetwork: false,
}, []);
const given = {
  name: 'web', memory: '1G', cpuTopology: { sockets: 2 }, tpm: true, machineType: 'q35', boot: { order: ['cd', 'root'] },
  disks: [{ name: 'root', size: '1G' }, { name: 'cd', size: '1M', sourceImage: '/a.iso', cdrom: true }],
};
const spec = complete(parseVmRequest(given, 'spec'));
const edited = (changes: SpecChanges) => complete(editedRequest(spec, changes));

test.each<[SpecChanges, object]>([
  [{ memory: '4G' }, { memoryBytes: 4 * gib }],
  [{ vcpuCount: '6' }, { vcpuCount: 6, cpuTopology: { sockets: 1, cores: 6, threads: 1 } }],
  [{ 'cpuTopology.cores': '2' }, { vcpuCount: 4, cpuTopology: { sockets: 2, cores: 2, threads: 1 } }],
  [{ 'disks.root.size': '2G', 'disks.root.limits.iops': '9' },
    { disks: [{ ...spec.disks[0], sizeBytes: 2 * gib, limits: { iops: 9 } }, spec.disks[1]] }],
  [{ 'disks.cd': null }, { disks: [spec.disks[0]], boot: { ...spec.boot, order: ['root'] } }],
  [{ 'nics.eth1.model': 'e1000' },
    { nics: [spec.nics[0], { name: 'eth1', model: 'e1000', segment: 'lab', macAddress: '52:54:00:00:00:02' }] }],
])('%j changes that and nothing else', (changes, difference) => {
  expect(edited(changes)).toEqual({ ...spec, ...difference });
  expect(editObstacle(spec, edited(changes), false)).toBeNull();
});

test.each<[SpecChanges, RegExp]>([
  [{ name: 'other' }, /name: not a field/], [{ 'boot.firmware': 'uefi' }, /not a field/],
  [{ 'disks.__proto__.x': 1 }, /not a field/], [{ 'disks.nope': null }, /no such device/],
  [{ memory: 'lots' }, /expected a size/], [{ 'disks.root.colour': 'red' }, /unknown field colour/],
])('%j is refused', (changes, why) => {
  expect(() => edited(changes)).toThrow(why);
});

test.each<[SpecChanges, RegExp, boolean]>([
  [{ 'disks.root.size': '512M' }, /root would shrink/, false], [{ 'disks.root': null }, /lose its data/, false],
  [{ 'disks.root.format': 'qcow2' }, /keeps its image, format/, false], [{ tpm: false }, /secrets/, false],
  [{ 'disks.root.cdrom': true }, /keeps its image/, false], [{ 'disks.root.size': '2G' }, /protected VM/, true],
])('%j would lose data', (changes, why, isProtected) => {
  expect(editObstacle(spec, edited(changes), isProtected)).toMatch(why);
});

test.each<[object, RegExp]>([
  [{ vcpuCount: 3 }, /is 2, but vcpuCount is 3/], [{ cpuFlags: ['+invtsc'] }, /cannot migrate/],
  [{ failover: 'automatic' }, /TPM's state/], [{ boot: { secureBoot: true } }, /needs firmware: uefi/],
  [{ boot: { order: ['floppy'] } }, /root, cd/], [{ boot: {}, disks: [{ size: '1M', bus: 'ide' }] }, /q35 has none/],
  [{ boot: {}, disks: [{ size: '1M', cdrom: true }] }, /needs an ISO/], [{ cpuFlags: ['aes,kvm=off'] }, /CPU flag after/],
])('a new VM with %j is refused', (change, why) => {
  expect(() => parseVmRequest({ ...given, ...change }, 'spec')).toThrow(why);
});

test('a host is judged by its runner, its programs and its CPU', () => {
  const needs = hardwareNeeds({ ...spec, cpuFlags: ['+md-clear', '-aes'] });
  const lack = (features: string[], cpuFlags: string[] = []) => hardwareObstacle(needs, { features, cpuFlags });
  expect(lack([])).toMatch(/too old/);
  expect(lack(['guest-hardware'])).toMatch(/lacks swtpm/);
  expect(lack(['guest-hardware', 'swtpm'])).toBe('lacks the CPU flags md-clear');
  expect(lack(['guest-hardware', 'swtpm'], ['md-clear'])).toBeNull();
});
