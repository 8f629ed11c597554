import { expect, test } from 'vitest';
import { hostName } from '../identity.ts';
import { completeSpec } from '../input/vm-defaults.ts';
import { parseVmRequest, type VmRequest } from '../input/vm-request.ts';
import { gib } from '../units.ts';
import { editedRequest, editObstacle, type SpecChanges } from './edit.ts';
import { hardwareNeeds, hardwareObstacle } from './hardware.ts';
import { restartReasons, specDifferences, withDisksOf } from './spec-versions.ts';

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
  [{ 'disks.root.size': '+2G' }, { disks: [{ ...spec.disks[0], sizeBytes: 3 * gib }, spec.disks[1]] }],
  [{ 'disks.cd': null }, { disks: [spec.disks[0]], boot: { ...spec.boot, order: ['root'] } }],
  [{ 'nics.eth1.model': 'e1000' },
    { nics: [spec.nics[0], { name: 'eth1', model: 'e1000', segment: 'lab', macAddress: '52:54:00:00:00:02' }] }],
])('%j changes that and nothing else', (changes, difference) => {
  expect(edited(changes)).toEqual({ ...spec, ...difference });
  expect(editObstacle(spec, edited(changes))).toBeNull();
});

test.each<[SpecChanges, RegExp]>([
  [{ name: 'other' }, /name: not a field/], [{ 'boot.firmware': 'uefi' }, /not a field/],
  [{ 'disks.__proto__.x': 1 }, /not a field/], [{ 'disks.nope': null }, /no such device/],
  [{ 'disks.nope.size': '+1G' }, /no such device/], [{ 'disks.root.size': '+20' }, /expected a size/],
  [{ memory: 'lots' }, /expected a size/], [{ 'disks.root.colour': 'red' }, /unknown field colour/],
])('%j is refused', (changes, why) => {
  expect(() => edited(changes)).toThrow(why);
});

test.each<[SpecChanges, RegExp]>([
  [{ 'disks.root.size': '512M' }, /root would shrink/], [{ 'disks.root': null }, /lose its data/],
  [{ 'disks.root.format': 'qcow2' }, /keeps its image, format/], [{ tpm: false }, /secrets/],
  [{ 'disks.root.cdrom': true }, /keeps its image/],
])('%j would lose data', (changes, why) => {
  expect(editObstacle(spec, edited(changes))).toMatch(why);
});

test.each<[SpecChanges, string, string[]]>([
  [{ 'disks.root.size': '2G', 'disks.root.limits.iops': 9, 'nics.eth0.limits.send': '1MB/s' }, 'q35', []],
  [{ 'disks.data': { size: '1G', bus: 'scsi' }, 'nics.eth1': {} }, 'i440fx', []],
  [{ 'disks.data.size': '1G', 'nics.eth1': {} }, 'q35', ['adding disks.data on q35', 'adding nics.eth1 on q35']],
  [{ 'disks.data': { size: '1G', bus: 'sata' }, 'disks.cd.size': '2M' }, 'i440fx', ['growing disks.cd on sata', 'adding disks.data on sata']],
  [{ memory: '2G', 'nics.eth0': null, 'disks.root.bus': 'scsi' }, 'i440fx', ['changing disks.root.bus', 'changing memoryBytes', 'removing nics.eth0']],
])('%j on %s needs a restart for %j', (changes, family, reasons) => {
  const machineType = `pc-${family}-7.2`;
  expect(restartReasons({ ...spec, machineType }, { ...edited(changes), machineType })).toEqual(reasons);
});

test('a restore brings back the earlier disks, and keeps the other edits', () => {
  const later = edited({ 'disks.root.size': '2G', 'disks.root.bus': 'scsi', 'disks.cd': null, 'disks.data.size': '1G', rng: true });
  expect(specDifferences(spec, withDisksOf(later, spec)!)).toEqual(
    [{ field: 'disks.root.bus', from: null, to: 'scsi' }, { field: 'rng', from: null, to: true }]);
  expect(withDisksOf(edited({ rng: true }), spec)).toBeNull();
});

test.each<[object, RegExp]>([
  [{ nics: [{ furtherMacAddresses: ['01:00:5e:00:00:01'] }] }, /unicast MAC/], [{ nics: [{ limits: { send: 5 } }] }, /at least 16000/],
  [{ boot: {}, disks: [{ size: '1M', volume: { kind: 'rbd', name: 'pool/a' } }] }, /cannot fence a block device, NFS or Ceph RBD/],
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

test('only a disk that is named for it is discarded', () => {
  const after = edited({ 'disks.root': null });
  expect(editObstacle(spec, after, ['cd'])).toContain('--discard-disks root');
  expect(editObstacle(spec, after, ['root'])).toBeNull();
});
