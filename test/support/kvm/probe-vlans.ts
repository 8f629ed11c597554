/** Runs on the nested host (see vlans.test.ts), and prints as JSON which segments reach each other. */
import { execFileSync, spawnSync } from 'node:child_process';
import { makeTap, withInterfaceOn, type SegmentPort } from '../../../runners/hypervisor/tap.ts';

const address = '198.18.1.7';
const run = (program: string, words: string): string =>
  execFileSync(program, words.split(' '), { encoding: 'utf8' });

/** Whether an ARP request from that segment reaches the interface with the address. */
const reaches = (from: SegmentPort): Promise<boolean> => withInterfaceOn(from, async (name) =>
  spawnSync('busybox', ['arping', '-D', '-c', '4', '-w', '4', '-I', name, address]).status === 1);

run('ip', 'link add br0 up type bridge vlan_filtering 1');
const [office, dmz] = [{ bridge: 'br0', vlan: 10 }, { bridge: 'br0', vlan: 20 }];
await makeTap({ name: 'nva', uid: 0, ...dmz });
const [tap] = JSON.parse(run('bridge', '-j vlan show dev nva')) as { vlans: unknown }[];
const reached = await withInterfaceOn(office, async (name) => {
  run('ip', `address add ${address}/24 dev ${name}`);
  return { office: await reaches(office), dmz: await reaches(dmz), untagged: await reaches({ bridge: 'br0' }) };
});
console.log(JSON.stringify({ ...reached, tap: tap?.vlans, leftOver: run('ip', 'link show type veth') }));
