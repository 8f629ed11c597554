/**
 * Shows which frames of one probe have passed a guest's tap. The host's firewall can answer in the
 * guest's name, so only the tap tells who has. A table counts them while the probe lasts.
 */
import { isIPv6 } from 'node:net';
import { z } from 'zod';
import { parseRange, rangeText } from '../../../contracts/firewall/ranges.ts';
import { runProgram } from '../../hypervisor/run-program.ts';
import type { ProbePath } from './network-probe.ts';

/** `call`: a request for the guest's link address. `end`: a reset or a close. */
export type TracedFrame = 'call' | 'request' | 'data' | 'end';

/** No bare acknowledgement is longer. */
const acknowledgementBytesMax = 120;

const listing = z.object({ nftables: z.array(z.object({
  counter: z.object({ name: z.string(), packets: z.number() }).optional(),
})) });

const nft = (...words: readonly string[]): Promise<string> =>
  runProgram(['nft', ...words], { failure: 'host/network', failureText: 'nft' });

const tablePrefix = 'bridge novacron_probe_';
const removalOf = (table: string): string => `add table ${table}; delete table ${table};`;

/** Removes the tables that a killed runner or a saved ruleset has left. */
export async function removeTraces(): Promise<void> {
  const left = (await nft('list tables bridge')).match(new RegExp(`${tablePrefix}\\w+`, 'g'));
  if (left !== null) await nft(...left.map(removalOf));
}

/** The multicast group in which an IPv6 address is resolved (RFC 4291, 2.7.1). */
function solicitedNodeGroup(address: string): string {
  const first = parseRange('ff02::1:ff00:0')!.first | (parseRange(address)!.first & 0xffffffn);
  return rangeText({ family: 'ipv6', first, length: 128 });
}

function rules({ address }: ProbePath, tap: string, localPort: number) {
  const ip = isIPv6(address) ? 'ip6' : 'ip';
  // Not by source: the kernel takes that from any packet that waits for the address.
  const resolution = ip === 'ip' ? `arp operation request arp daddr ip ${address}`
    : `ip6 daddr ${solicitedNodeGroup(address)} icmpv6 type nd-neighbor-solicit`;
  const to = `to oifname "${tap}" ${ip} daddr ${address} tcp sport ${localPort}`;
  const from = `from iifname "${tap}" ${ip} saddr ${address} tcp dport ${localPort}`;
  return {
    call: [`to oifname "${tap}" ${resolution}`],
    request: [`${to} tcp flags & psh != 0`],
    data: [`${from} tcp flags & psh != 0`, `${from} meta length > ${acknowledgementBytesMax}`],
    end: [`${from} tcp flags & (rst | fin) != 0`],
  } satisfies Record<TracedFrame, string[]>;
}

/** `during` must connect from `localPort`. Failure: host/network. */
export async function traceProbe<Result>(
  path: ProbePath, { tap, localPort }: { readonly tap: string; readonly localPort: number },
  during: () => Promise<Result>,
): Promise<{ readonly result: Result; readonly seen: readonly TracedFrame[] }> {
  const table = `${tablePrefix}${tap}`;
  const removal = removalOf(table);
  await nft(removal, `add table ${table};`,
    // Nearer to the tap than the NIC gate and other firewalls.
    `add chain ${table} from { type filter hook prerouting priority -10000; };`,
    `add chain ${table} to { type filter hook postrouting priority 10000; };`,
    ...Object.entries(rules(path, tap, localPort)).flatMap(([name, matches]) => [
      `add counter ${table} seen_${name};`,
      ...matches.map((match) => `add rule ${table} ${match} counter name seen_${name};`)]));
  try {
    const result = await during();
    const { nftables } = listing.parse(JSON.parse(await nft('-j', `list table ${table}`)));
    return { result, seen: nftables.flatMap(({ counter }) =>
      (counter?.packets ? counter.name.replace('seen_', '') as TracedFrame : [])) };
  } finally {
    await nft(removal);
  }
}
