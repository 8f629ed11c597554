/** A VM of release 0.1.0 keeps its virtual hardware, and a runner of that release refuses a newer one. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { hardwareFeature, hardwareNeeds, hardwareObstacle, identityFeature } from '../../contracts/guest/hardware.ts';
import { hostName, incarnation } from '../../contracts/identity.ts';
import { completeSpec } from '../../contracts/input/vm-defaults.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import { vmSpec, type VmSpec } from '../../contracts/runner.ts';
import { buildArguments } from '../../runners/hypervisor/command-line.ts';
import { describeRunning, specOfRunning, type VmmFacts } from '../../runners/hypervisor/inspection.ts';
import { vmPaths } from '../../runners/hypervisor/vm-directory.ts';

/** Recorded from that release's `buildArguments`. */
const released = JSON.parse(readFileSync(new URL('released-qemu-arguments.json', import.meta.url), 'utf8')) as
  { spec: VmSpec; argv: string[] }[];
const argumentsOf = (spec: VmSpec, accelerator: 'kvm' | 'tcg' = 'kvm') => buildArguments({
  spec, paths: vmPaths('/vms', spec.name), memoryPath: '/ram', tapNames: ['t0', 't1'], accelerator,
  incoming: false, epoch: 1, qemuVersion: '7.2.22', cpuFlagsOff: [] });
/** Without the monitors, the block graph and the alignment of memory, which a guest cannot see. */
const visible = (argv: readonly string[]): string[] =>
  argv.filter((word, at) => ![word, argv[at - 1]].some((one) => /^-(blockdev|mon|qmp)$/.test(one ?? '')))
    .map((word) => word.replace(/,"align":\d+/, ''));
const defaults = { host: hostName('h1'), machineType: 'pc-q35-7.2', cpuModel: 'Westmere', segments: ['lab'],
  macAddresses: ['52:54:00:00:00:09'], cloudInitNetwork: false, oneSocket: true };
const complete = (spec: object): VmSpec => completeSpec(parseVmRequest(spec, 'spec'), defaults, []);

test.each(released)('a stored spec gives QEMU the same arguments: $spec.boot', ({ spec, argv }) => {
  expect(visible(argumentsOf(vmSpec.parse(spec)))).toEqual(visible(argv));
  expect(hardwareNeeds(spec)).toEqual([]);
  expect(completeSpec(parseVmRequest(spec, 'spec'), { ...defaults, machineType: spec.machineType }, [])).toEqual(spec);
});

test('a spec with every device of 0.2.0 gives QEMU the arguments of that release', () => {
  const { spec, argv } = JSON.parse(readFileSync(new URL('0.2.0/qemu-arguments.json', import.meta.url), 'utf8')) as typeof released[number];
  expect(visible(argumentsOf(vmSpec.parse(spec)))).toEqual(visible(argv));
  expect(hardwareNeeds(spec)).toEqual([hardwareFeature, 'swtpm']);
});

test('a new VM gets one socket, and Hyper-V enlightenments only under KVM', () => {
  const spec = complete({ name: 'win', memory: '1G', vcpuCount: 4, hyperv: true, disks: [] });
  expect(argumentsOf(spec)).toContain('cpus=4,sockets=1,cores=4,threads=1');
  expect(argumentsOf(spec).join(' ')).toContain('-cpu Westmere,hv-relaxed=on');
  expect(argumentsOf(spec, 'tcg').join(' ')).not.toContain('hv-');
});

const node = (name: string) => ({ 'node-name': name, drv: 'raw', file: '/d', ro: false,
  cache: { direct: false, writeback: true, 'no-flush': false }, image: { filename: '/d', 'virtual-size': 1 << 20 } });
const running = (spec: VmSpec) => describeRunning({
  status: 'running', machineType: spec.machineType, cpuTypes: ['Westmere'], cpuFlags: ['aes'], cpuFlagsOff: [],
  cpuVendor: 'GenuineIntel', nicOffloads: [], machineBackend: 'ram0', devices: [], slots: {},
  backends: [{ id: 'ram0', type: 'memory-backend-file', sizeBytes: 1 << 30, share: true, path: '/ram', hugePages: false }],
  nodes: [node('disk-disk0'), node('file-disk0')],
} satisfies VmmFacts, { host: hostName('h1'), incarnation: incarnation('0'.repeat(32)), vmmPid: 4, qemuVersion: '7.2', spec });

// That release's preflight refuses a VM with a CPU flag that the host lacks.
test.each([
  { rng: true }, { uuid: '0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30' }, { cpuFlags: ['-aes'] }, { nics: [{ mtu: 1400 }] },
  { disks: [{ size: '1M', bus: 'scsi' }] }, { disks: [{ size: '1M', limits: { iops: 5 } }] }, { boot: { order: ['disk0'] } },
])('a migration of %j demands a flag that older hosts lack, and the target gets the same spec', (hardware) => {
  const spec = complete({ name: 'web', memory: '1G', disks: [{ size: '1M' }], ...hardware });
  expect(running(spec).cpuFlags).toEqual([hardwareFeature, 'aes']);
  expect(specOfRunning(running(spec))).toEqual(spec);
});

test.each([
  { generationId: true }, { smbios: { serial: 'a' } }, { disks: [{ size: '1M', bus: 'scsi', serial: 'a'.repeat(21) }] },
  { disks: [{ size: '1M', bus: 'sata', identity: { product: 'a' } }] },
])('a host of 0.2.0 neither gets nor takes a VM with %j', (hardware) => {
  const spec = complete({ name: 'web', memory: '1G', disks: [{ size: '1M' }], ...hardware });
  expect(hardwareObstacle(hardwareNeeds(spec), { features: [hardwareFeature], cpuFlags: [] })).toContain('too old');
  expect(running(spec).cpuFlags).toContain(identityFeature);
  expect(specOfRunning(running(spec))).toEqual(spec);
});

test("a source cannot name the target's files among its hardware", () => {
  const spec = complete({ name: 'web', memory: '1G', disks: [{ size: '1M' }], rng: true });
  const vm = running(spec);
  Object.assign(vm.hardware!.machine, { sourceState: { tpmPath: '/images/other.tpm' } });
  expect(specOfRunning(vm)).toEqual(spec);
});

test('nested virtualization rules out the direct engine', () => {
  const vm = running(complete({ name: 'web', memory: '1G', disks: [{ size: '1M' }], cpuFlags: ['+vmx'] }));
  expect(vm.exactnessObstacles.join()).toContain('nested virtualization');
  expect(vm.streamObstacles?.join()).not.toContain('nested');
});
