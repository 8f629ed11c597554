/** Runs in a network namespace of its own (see segments.test.ts) and prints its result as JSON. */
import { execFileSync } from 'node:child_process';
import { advertisedAddress } from '../../runners/host/addresses.ts';
import { makeTap } from '../../runners/hypervisor/tap.ts';

const ip = (commands: string): string =>
  execFileSync('ip', ['-batch', '-'], { input: commands.replaceAll('; ', '\n'), encoding: 'utf8' });
const messageOf = (error: unknown): string => (error as Error).message;

const scenarios: Record<string, () => Promise<unknown>> = {
  'bridges': async () => {
    ip('link add br-a up type bridge; link add br-b up type bridge');
    await makeTap({ name: 'nva', uid: 0, bridge: 'br-a' });
    await makeTap({ name: 'nvb', uid: 0, bridge: 'br-b' });
    const unfiltered = await makeTap({ name: 'nvc', uid: 0, bridge: 'br-a', vlan: 20 }).catch(messageOf);
    const portsOf = (bridge: string) => ip(`link show master ${bridge}`).match(/nv\w/g);
    return { a: portsOf('br-a'), b: portsOf('br-b'), unfiltered };
  },
  'wildcard': async () => {
    const listen = { address: '0.0.0.0', port: 7410 };
    const advertised = (address: string) => advertisedAddress({
      advertiseAddress: null, peer: listen, lanes: listen, ledger: { address, port: 7400, others: [] },
    }).catch(messageOf);
    ip('link set lo up; link add eth0 up type veth peer name eth1; link set eth1 up');
    ip('address add 198.18.0.11/24 dev eth0');
    const only = await advertised('127.0.0.1');
    ip('address add 198.18.2.11/24 dev eth1');
    return { only, routed: await advertised('198.18.2.2'), ambiguous: await advertised('127.0.0.1') };
  },
};

console.log(JSON.stringify(await scenarios[process.argv[2] ?? '']?.()));
