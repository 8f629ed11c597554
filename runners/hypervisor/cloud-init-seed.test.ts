import { createHash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import type { NicSpec } from '../../contracts/runner.ts';
import { buildSeed } from './cloud-init-seed.ts';

const name = vmName('web');
const nic: NicSpec = {
  name: 'n0', macAddress: '52:54:00:12:34:57', address: '198.18.1.57/24', segment: 'lab',
};
const boot = {
  kind: 'disk', firmware: 'bios', cloudInitUserData: '#cloud-config\nruncmd: [echo, hé]\n',
} as const;
const seedWithNetwork = (...nics: NicSpec[]): Buffer =>
  buildSeed({ name, nics, boot: { ...boot, cloudInitNetwork: true } })!;
const seed = buildSeed({ name, nics: [nic], boot })!;
const sector = (index: number, image = seed): Buffer =>
  image.subarray(index * 2048, (index + 1) * 2048);
const sha256 = (image: Buffer): string => createHash('sha256').update(image).digest('hex');
const jolietName = (name: Buffer): string => Buffer.from(name).swap16().toString('utf16le');

/** Reads a directory as a driver would: records until the first of length 0. */
function files(
  directory: Buffer,
  decode: (name: Buffer) => string,
  image = seed,
): Readonly<Record<string, string>> {
  const found: Record<string, string> = {};
  for (let at = 0; (directory[at] ?? 0) > 0; at += directory[at] ?? 0) {
    const name = directory.subarray(at + 33, at + 33 + (directory[at + 32] ?? 0));
    if (name.length === 1) continue;
    const start = directory.readUInt32LE(at + 2) * 2048;
    const length = directory.readUInt32LE(at + 10);
    expect(directory.readUInt32BE(at + 6)).toBe(start / 2048);
    expect(directory.readUInt32BE(at + 14)).toBe(length);
    found[decode(name)] = image.subarray(start, start + length).toString('utf8');
  }
  return found;
}
const expected = {
  'meta-data': 'instance-id: novacron-web\nlocal-hostname: web\n',
  'user-data': '#cloud-config\nruncmd: [echo, hé]\n',
};

describe('the NoCloud seed', () => {
  test('is whole sectors, labelled CIDATA, and says how long it is', () => {
    expect(seed.length % 2048).toBe(0);
    expect(sector(16).subarray(0, 7).toString('latin1')).toBe('\u0001CD001\u0001');
    expect(sector(16).subarray(40, 72).toString('latin1').trim()).toBe('CIDATA');
    expect(sector(16).readUInt32LE(80)).toBe(seed.length / 2048);
    expect(sector(18).subarray(0, 7).toString('latin1')).toBe('\u00ffCD001\u0001');
  });
  test('holds both files in both trees, under the names that cloud-init looks for', () => {
    const plain = sector(sector(16).readUInt32LE(158));
    expect(
      files(plain, (name) => name.toString('latin1').replace(/\.;1$/, '').toLowerCase()),
    ).toEqual(expected);
    expect(sector(17).subarray(88, 91).toString('latin1')).toBe('%/E');
    const joliet = sector(sector(17).readUInt32LE(158));
    expect(files(joliet, jolietName)).toEqual(expected);
  });
  test('never changes for a stored spec, so that every host and release makes equal bytes', () => {
    // The first digest is that of release 0.1.0's seed.
    expect(sha256(seed)).toBe('2eab1fe2623e5cda43ed0789e5e5a59753dcf322ef6e93ebf8e47acfa1cf0074');
    expect(sha256(seedWithNetwork({ ...nic, gateway: '198.18.1.1', nameServers: ['198.18.1.2'] })))
      .toBe('0eac2284c6c8ff5dfbe5d522dbf82c091eefe696c1581aa3a39ca0646596c868');
  });
  test('exists for empty user data, but not without user data', () => {
    const withUserData = (cloudInitUserData: string | null): Buffer | null =>
      buildSeed({ name, nics: [], boot: { ...boot, cloudInitUserData } });
    expect(withUserData('')?.length).toBe(27 * 2048);
    expect(withUserData(null)).toBeNull();
  });
  test('configures each card by its MAC address: static IPv4, static IPv6 or DHCP', () => {
    const { address: _address, ...dhcp } = { ...nic, macAddress: '52:54:00:12:34:59' };
    const image = seedWithNetwork(
      { ...nic, gateway: '198.18.1.1', nameServers: ['198.18.1.2', '2001:db8::2'] },
      { ...nic, macAddress: '52:54:00:12:34:58', address: '2001:db8::57/64' },
      dhcp);
    const { 'network-config': network = '', ...others } =
      files(sector(sector(17, image).readUInt32LE(158), image), jolietName, image);
    expect(others).toEqual(expected);
    expect(JSON.parse(network)).toEqual({
      version: 1,
      config: [
        { type: 'physical', name: 'eth0', mac_address: '52:54:00:12:34:57', subnets: [{
          type: 'static', address: '198.18.1.57/24', gateway: '198.18.1.1',
          dns_nameservers: ['198.18.1.2', '2001:db8::2'] }] },
        { type: 'physical', name: 'eth1', mac_address: '52:54:00:12:34:58',
          subnets: [{ type: 'static6', address: '2001:db8::57/64' }] },
        { type: 'physical', name: 'eth2', mac_address: '52:54:00:12:34:59',
          subnets: [{ type: 'dhcp4' }] },
      ],
    });
  });
});
