import { expect, it } from 'vitest';
import type { HostName } from '../identity.ts';
import { completeSpec } from '../input/vm-defaults.ts';
import { parseVmRequest } from '../input/vm-request.ts';
import { editedRequest } from './edit.ts';
import { refreshedSpec } from './refreshed-spec.ts';

const defaults = {
  host: 'h1' as HostName, machineType: 'pc-q35-7.2', cpuModel: 'Westmere', segments: ['lab'],
  macAddresses: ['52:54:00:00:00:01', '52:54:00:00:00:02', '52:54:00:00:00:03'], cloudInitNetwork: true,
};
const written = {
  description: 'shop', memory: '2GB', vcpuCount: '2', machineType: 'q35', watchdog: false, cpuLimit: null,
  names: [], labels: { 'app.tier': 'web' }, firewall: {}, placement: {}, cpuFlags: ['+MD_CLEAR'],
  health: { checks: [{ tcp: 80 }] }, boot: { cloudInitUserData: '#cloud-config\n' },
  disks: [{ sourceImage: '/a.qcow2', bus: 'virtio' }, { size: '1g', limits: { bytesPerSecond: '1Gbit' } }],
  nics: [{ address: '198.18.1.7/24', macAddress: '52-54-00-AA-00-01' }, { address: 'dhcp' }],
};
const created = completeSpec(parseVmRequest({ ...written, name: 'web' }, ''), defaults, []);
const after = (changes: Record<string, unknown>) =>
  refreshedSpec(written, completeSpec(editedRequest(created, changes), defaults, []));

it('keeps the spelling of all that holds, and ignores what is not stated', () => {
  expect(refreshedSpec(written, created)).toEqual({ spec: written, otherDevices: [] });
  expect(after({ 'cpuLimit': 1, 'screen': true, 'disks.disk0.size': '9G' }).spec).toEqual(written);
});

it.each([
  [{ memory: '4G', watchdog: true }, { memory: '4GiB', watchdog: true }],
  [{ firewall: null }, { firewall: undefined }],
  [{ 'firewall.ruleSets': ['all'] }, { firewall: { ruleSets: ['all'] } }],
  [{ 'disks.disk1.size': '+1M' }, { disks: [written.disks[0], { ...written.disks[1], size: '1025MiB' }] }],
  [{ 'disks.disk0': null }, { disks: [{ ...written.disks[1], name: 'disk1' }] }],
])('shows the edit %j', (changes, shown) => {
  expect(after(changes).spec).toEqual({ ...written, ...shown });
});

it('names added devices without taking them into the spec', () => {
  expect(after({ 'disks.data.size': '1G', 'nics.dmz.segment': 'lab' }))
    .toEqual({ spec: written, otherDevices: ['disks.data', 'nics.dmz'] });
});

it('compares the stated labels, and never reveals cloud-init data', () => {
  const guess = { ...written, boot: { cloudInitUserData: 'guess' } };
  expect(refreshedSpec(guess, { ...created, labels: { 'app.tier': 'db', 'other': 'x' } }).spec)
    .toEqual({ ...guess, labels: { 'app.tier': 'db' } });
});
