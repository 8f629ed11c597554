import { expect, it } from 'vitest';
import { addressesOf } from './guest-addresses.ts';

const nics = [{ name: 'eth0', macAddress: '52:54:00:aa:00:01' }];
const link = (mac: string, ...ips: string[]) =>
  ({ 'hardware-address': mac, 'ip-addresses': ips.map((ip) => ({ 'ip-address': ip, prefix: 24 })) });

it('lists the addresses of the cards first, and nothing that cannot be reached or is no address', () => {
  expect(addressesOf([
    link('00:00:00:00:00:00', '127.0.0.1', '::1'), link('02:42:00:00:00:01', '172.17.0.1'), {},
    link('52:54:00:AA:00:01', 'fe80::1%4', 'fe80::1', '169.254.3.4', '192.0.2.7', '2001:db8::7', '\x1b[2J'),
  ], nics).map(({ address, card }) => `${address} ${card}`))
    .toEqual(['192.0.2.7/24 eth0', '2001:db8::7/24 eth0', '172.17.0.1/24 null']);
});

it('keeps the address of a card among those of many containers', () => {
  const containers = Array.from({ length: 200 }, (_, at) => link('', `10.0.0.${at}`));
  const found = addressesOf([...containers, link(nics[0]!.macAddress, '192.0.2.7')], nics);
  expect([found.length, found[0]?.card]).toEqual([64, 'eth0']);
});
