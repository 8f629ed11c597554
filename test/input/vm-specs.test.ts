/** VM specs as people write them, from the file to the spec that is stored. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { planNewVm } from '../../activities/new-vm.ts';
import { hostName } from '../../contracts/identity.ts';
import { completeSpec, cpuModelFeatures, defaultCpuModel } from '../../contracts/input/vm-defaults.ts';
import type { ImageFacts } from '../../contracts/input/vm-defaults.ts';
import { parseVmRequest } from '../../contracts/input/vm-request.ts';
import type { HostView, VmEntry } from '../../contracts/ownership.ts';
import { vmSpec } from '../../contracts/runner.ts';
import type { HostFacts, VmSpec } from '../../contracts/runner.ts';
import { gib, mib } from '../../contracts/units.ts';
import { readInputFile } from '../../lib/input-file.ts';

const pathOf = (name: string): string => fileURLToPath(new URL(`cases/${name}`, import.meta.url));
const jsonOf = (name: string): VmSpec => JSON.parse(readFileSync(pathOf(name), 'utf8')) as VmSpec;
const good = jsonOf('spec-good.json');
const [goodNic] = good.nics;
const demo = { ...jsonOf('spec-address-of-demo.json'), name: 'demo' } as VmSpec;

const hostOf = (name: string, facts: Partial<HostFacts> = {}): HostView => ({
  version: 1, publicKeyPem: '', cordoned: false, joinedAtMs: 0, changedAtMs: 0, silentForMs: 0,
  facts: {
    version: 1, name, migrationAddress: '198.18.2.11', peerPort: 1, lanePort: 2, segments: ['lab'],
    accelerator: 'tcg', qemuVersion: '10.0.0', kernelRelease: '6.12', memoryBytes: 8 * gib,
    machineTypes: ['pc-i440fx-7.2', 'pc-i440fx-10.0', 'pc-q35-7.2', 'pc-q35-10.0'],
    diskFreeBytes: 64 * gib, cpuFlags: [], features: ['cloud-init-network'], ...facts,
  },
});

interface Cluster {
  readonly hosts?: readonly HostView[];
  readonly vms?: readonly VmSpec[];
  readonly host?: string | null;
  readonly image?: ImageFacts;
}

/** Resolves a case file or a value the way `createVm` does. */
async function resolved(input: string | object, cluster: Cluster = {}) {
  const { hosts = [hostOf('h1')], vms = [demo], host = 'h1', image = null } = cluster;
  const parsed = typeof input === 'string'
    ? parseVmRequest(readInputFile(pathOf(input)), input) : parseVmRequest(input, 'spec');
  const request = parseVmRequest(JSON.parse(JSON.stringify(parsed)), 'the workflow input');
  const entries = vms.map((spec) =>
    ({ vm: spec.name, spec, owner: 'h1', phase: 'owned', desired: 'running' }) as VmEntry);
  const plan = await planNewVm({ listHosts: async () => hosts, listVms: async () => entries },
    { request, host: host === null ? null : hostName(host) });
  if (plan.kind === 'repeat') return plan;
  return { kind: plan.kind, host: plan.hosts[0]!.host, spec: completeSpec(request, plan.hosts[0]!, [image]) };
}
const specOf = async (input: string | object, cluster?: Cluster) => (await resolved(input, cluster)).spec;

describe('the default CPU model', () => {
  const cpuFlags = ['ssse3', 'sse4.1', 'sse4.2', 'popcnt', 'cx16', 'aes', 'pclmulqdq'];
  const haswell = ['Westmere', 'SandyBridge-v2', 'Haswell-v4'];
  const icelake = [...haswell, 'Skylake-Server-v5', 'Icelake-Server-v5'];
  const milan = [...haswell, 'EPYC-v2', 'EPYC-Milan-v1'];
  it.each([
    ['Icelake-Server-v5', [icelake, icelake]], ['Haswell-v4', [icelake, haswell]], ['EPYC-Milan-v1', [milan]],
    ['EPYC-v2', [milan, ['EPYC-v2']]], ['Westmere', [icelake, ['EPYC-v2']]], ['Westmere', [icelake, []]],
  ])('is %s for %j', (model, hosts) => {
    expect(defaultCpuModel(hosts.map((runnable) =>
      hostOf('h1', { cpuFlags, features: cpuModelFeatures(runnable) }).facts))).toBe(model);
  });
});

describe('ordinary forms', () => {
  it.each(['good.json', 'no-failover.json', 'no-nulls.json', 'bom.json', 'comment.json',
    'trailing-comma.json', 'yaml.yaml', 'unknown-key.json',
  ])('spec-%s is the good spec', async (name) => {
    expect(await specOf(`spec-${name}`)).toStrictEqual(good);
  });

  it.each([
    ['size-2GiB', { memoryBytes: 2 * gib }], ['size-2G', { disks: [{ sizeBytes: 2 * gib }] }],
    ['mac-upper', { nics: [{ macAddress: jsonOf('spec-mac-upper.json').nics[0]!.macAddress.toLowerCase() }] }],
    ['no-mac', { nics: [{ macAddress: expect.stringMatching(/^52:54(:[0-9a-f]{2}){4}$/) }] }],
    ['ipv6', { nics: [{ address: jsonOf('spec-ipv6.json').nics[0]!.address }] }],
    ['machine-q35', { machineType: 'pc-q35-10.0' }],
    ['minimal', { version: 1, machineType: 'pc-i440fx-10.0', cpuModel: 'qemu64', failover: 'none',
      disks: [{ name: 'disk0', format: 'raw', sizeBytes: 64 * mib, sourceImage: null, volume: 'local' }],
      nics: [{ name: 'eth0', segment: 'lab' }], boot: good.boot }],
  ])('spec-%s.json is taken', async (name, expected) => {
    expect(await specOf(`spec-${name}.json`)).toMatchObject(expected);
  });

  it('takes a card without an address', async () => {
    expect((await specOf('spec-dhcp.json')).nics[0]).not.toHaveProperty('address');
    const { nics } = await specOf({ ...good, nics: [{ address: 'dhcp' }, { address: null }] });
    expect(nics.map(({ address }) => address)).toEqual([undefined, undefined]);
  });
});

describe('refusals', () => {
  it.each([
    ['spec-address-999.json', /nics\.0\.address: found "198\.18\.1\.999\/99".*198\.18\.1\.77\/24/],
    ['spec-address-no-prefix.json', /nics\.0\.address: found "198\.18\.1\.77".*198\.18\.1\.77\/24/],
    ['spec-two-nics-one-mac.json', /nics\.1\.macAddress: "52:54:00:12:34:56" is also used by nics\.0/],
    ['spec-mac-multicast.json', /macAddress: found .* unicast .*52:54:00:12:34:56/],
    ['spec-duplicate-key.json', /line \d+: the key "memoryBytes" appears twice/],
    ['spec-cpu-host.json', /cpuModel: found "host".*Westmere.*pin the VM/],
    ['spec-size-in-MiB.json', /memoryBytes: found 2048, .*"2GiB" \(a number without a unit is bytes\)$/],
    ['spec-utf16.json', /UTF-16; save it as UTF-8/],
    ['spec-two-disks-one-name.json', /disks\.1\.name: "data" is also used by disks\.0/],
    ['spec-of-other-tools.json', /name: found "Web01.example.com".* web01-example-com; cpuModel[^;]*$/],
    ['libvirt-domain.xml', /a libvirt domain XML file/], ['proxmox.conf', /a Proxmox VM configuration/],
    ['appliance.ovf', /an OVF descriptor/],
  ])('%s is refused with its cause', async (name, cause) => {
    const refusal = { code: 'input/invalid', detail: expect.stringMatching(cause) };
    await expect(specOf(name)).rejects.toMatchObject(refusal);
    await expect(specOf(name)).rejects.toThrow(`${name}: `);
  });

  it.each([
    [{ colour: 'red' }, /unknown field colour/], [{ memory: '1G' }, /either memory or memoryBytes/],
    [{ 'memory\u00a0': '1G' }, /unknown field memory\\u00a0/], [{ name: 'Café 1' }, /e\.g\. cafe-1$/],
    [{ disks: undefined }, /image: missing/], [{ disks: [{}] }, /disks\.0\.size: missing/],
    [{ nics: [{ gateway: '198.18.1.1' }] }, /gateway: 198\.18\.1\.1 needs an address/],
    [{ nics: [{ address: '224.0.0.1/24' }] }, /a host address/],
    [{ disks: [{ size: '1G', volume: { kind: 'shared', name: 'A' } }] }, /volume\.name: found "A"/],
    [{ boot: { cloudInitUserData: `password: hunter2${' '.repeat(40_000)}` } }, /UserData: not valid, /],
  ])('%# names what is wrong', async (change, cause) => {
    await expect(specOf({ ...good, ...change })).rejects.toThrow(cause);
  });

  it('names the VM that has the MAC or the address', async () => {
    await expect(specOf('spec-address-of-demo.json')).rejects.toMatchObject({
      code: 'preflight/address-taken', detail: expect.stringMatching(/VM demo has MAC .* and address/) });
    const withAddress = (address: string, segment = 'lab') =>
      ({ ...demo, nics: [{ ...demo.nics[0]!, address, segment }] });
    const mine = { ...good, nics: [{ ...goodNic, address: '2001:DB8:0::7/64' }] };
    await expect(specOf(mine, { vms: [withAddress('2001:db8::7/48')] })).rejects.toThrow(/VM demo/);
    expect(await specOf(mine, { vms: [withAddress('2001:db8::7/48', 'dmz')] })).toMatchObject({ name: 'form' });
  });

  it.each(['address-999', 'two-nics-one-mac', 'mac-multicast', 'two-disks-one-name'])(
    'do not apply to a stored spec-%s.json', (name) => {
      expect(vmSpec.parse(jsonOf(`spec-${name}.json`))).toEqual(jsonOf(`spec-${name}.json`));
    });
});

describe('defaults', () => {
  const short = { name: 'web', memory: '2GB', image: '/images/debian.img' };
  const image = { format: 'vmdk', virtualBytes: gib + 512 };

  it('come from the image and from what all hosts offer', async () => {
    const cpuFlags = ['ssse3', 'sse4.1', 'sse4.2', 'popcnt', 'cx16', 'aes', 'pclmulqdq'];
    const hosts = [hostOf('h1', { cpuFlags }), hostOf('h2', { cpuFlags, machineTypes: ['pc-i440fx-7.2'] })];
    expect(await specOf(short, { hosts, image })).toMatchObject({
      vcpuCount: 1, memoryBytes: 1908 * mib, machineType: 'pc-i440fx-7.2', cpuModel: 'Westmere',
      disks: [{ format: 'qcow2', sizeBytes: gib + mib, sourceImage: short.image }],
      nics: [{ segment: 'lab' }], boot: { cloudInitUserData: null } });
  });

  it('give an image its address through cloud-init, where the host can', async () => {
    const spec = { ...short, nics: [{ address: '198.18.1.9/24', gateway: '198.18.1.1' }] };
    expect((await specOf(spec)).boot).toMatchObject({ cloudInitUserData: '#cloud-config\n', cloudInitNetwork: true });
    expect((await specOf(spec, { hosts: [hostOf('h1', { features: [] })] })).boot).not.toHaveProperty('cloudInitNetwork');
    expect((await specOf({ ...spec, boot: { cloudInitNetwork: false } })).boot).not.toHaveProperty('cloudInitNetwork');
  });

  it('never choose between two segments, and add no card where there is none', async () => {
    await expect(specOf(short, { hosts: [hostOf('h1', { segments: ['office', 'dmz'] })] }))
      .rejects.toThrow(/h1 has the segments office, dmz/);
    expect((await specOf(short, { hosts: [hostOf('h1', { segments: [] })] })).nics).toEqual([]);
  });

  it('choose the fitting host with the most free memory', async () => {
    const hosts = [hostOf('h1'), hostOf('h2'), { ...hostOf('h3', { memoryBytes: 64 * gib }), cordoned: true }];
    expect((await resolved(short, { hosts, host: null })).host).toBe('h2');
    await expect(resolved({ ...short, memory: '32G' }, { hosts, host: null })).rejects.toThrow(/h1: .* needed/);
    await expect(resolved(short, { hosts, host: 'h9' })).rejects.toMatchObject({ code: 'host/unknown' });
  });

  it('are kept when the request is repeated, whatever the cluster has become', async () => {
    const spec = await specOf(short, { image });
    const later = { vms: [spec], hosts: [hostOf('h1', { machineTypes: ['pc-i440fx-11.0'], segments: ['a', 'b'] })] };
    expect(await resolved(short, later)).toEqual({ kind: 'repeat', host: 'h1', spec });
    for (const change of [{ vcpuCount: 2 }, { machineType: 'q35' }, { nics: [{}, {}] }, { nics: [] }]) {
      await expect(resolved({ ...short, ...change }, later)).rejects.toMatchObject({ code: 'vm/exists' });
    }
  });
});
