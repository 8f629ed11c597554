/** One TCP or HTTP check from this process, and the way to its address. */
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { BlockList, connect, isIPv6, type Socket } from 'node:net';
import type { networkInterfaces } from 'node:os';
import type { GuestCheck } from '../../../contracts/health/policy.ts';
import type { NicSpec } from '../../../contracts/runner.ts';
import { mib } from '../../../contracts/units.ts';

/** A wrong response, the end of the connection, or a connection on which nothing came. */
export type Answer = 'data' | 'end' | 'stall';

/** `answered`: something at the address gave a wrong answer. `silent`: nothing did. */
export type CheckResult =
  | { readonly kind: 'passed' }
  | { readonly kind: 'answered'; readonly detail: string; readonly answer: Answer }
  | { readonly kind: 'silent' | 'unknown'; readonly detail: string };

export interface ProbePath {
  readonly nic: NicSpec;
  readonly bridge: string;
  readonly address: string;
  readonly localAddress: string;
}

export interface HostNetwork {
  readonly bridges: Readonly<Record<string, { readonly bridge: string }>>;
  readonly interfaces: ReturnType<typeof networkInterfaces>;
}

const bodyBytesMax = mib;
const linkLocal = /^(169\.254\.|fe[89ab].:)/i;
const familyOf = (address: string) => (isIPv6(address) ? 'ipv6' : 'ipv4');
const addressOf = (nic: NicSpec | undefined) => nic?.address?.split('/')[0];

function isInSubnet(address: string, network: string, prefix?: string): boolean {
  const family = familyOf(network);
  if (family !== familyOf(address)) return false;
  const subnet = new BlockList();
  subnet.addSubnet(network, Number(prefix ?? (family === 'ipv6' ? 128 : 32)), family);
  return subnet.check(address, family);
}

/**
 * Returns why there is none. Only a neighbour on one of the guest's own segments is probed, so that
 * a spec cannot aim the host at itself or at another network.
 */
export function findPath(
  check: GuestCheck, nics: readonly NicSpec[], { bridges, interfaces }: HostNetwork,
): ProbePath | string {
  // The segment decides the interface, and nft and ip take no zone.
  const address = check.address?.split('%')[0] ?? addressOf(nics.find((nic) => nic.address)) ?? '';
  const isOwn = Object.values(interfaces).flat()
    .some((own) => own !== undefined && isInSubnet(address, own.address));
  if (isOwn || linkLocal.test(address)) return `${address} is the host's own, or link-local`;
  const named = nics.filter((nic) => addressOf(nic) === address);
  for (const nic of named.length > 0 ? named : nics) {
    const bridge = bridges[nic.segment]?.bridge ?? '';
    const local = interfaces[bridge]?.find((own) =>
      own.cidr !== null && isInSubnet(address, own.address, own.cidr.split('/')[1]));
    if (local !== undefined) return { nic, bridge, address, localAddress: local.address };
  }
  return `the host has no address on the segment of ${address}`;
}

/** Returns what is wrong with the response. It quotes nothing, because the guest wrote it. */
async function requestPage(
  socket: Socket, host: string, { port, path, status, contains }: NonNullable<GuestCheck['http']>,
): Promise<string | null> {
  const request = get({ host, port, path, createConnection: () => socket });
  // The response's stream reports later errors.
  request.on('error', () => undefined);
  const [response] = await once(request, 'response') as [IncomingMessage];
  if (response.statusCode !== status) return `status ${response.statusCode}`;
  if (contains === undefined) return null;
  let [tail, readBytes] = [Buffer.alloc(0), 0];
  for await (const chunk of response as AsyncIterable<Buffer>) {
    tail = Buffer.concat([tail.subarray(-Buffer.byteLength(contains)), chunk]);
    if (tail.includes(contains)) return null;
    if ((readBytes += chunk.length) >= bodyBytesMax) break;
  }
  return `status ${status}, without the expected text`;
}

export async function probeNetwork(
  { tcp = 0, http }: GuestCheck,
  { address, localAddress }: Pick<ProbePath, 'address' | 'localAddress'>, timeoutMs: number,
  localPort = 0,
): Promise<CheckResult> {
  const socket = connect({ host: address, port: http?.port ?? tcp, localAddress, localPort });
  socket.on('error', () => undefined);
  let stage: 'connecting' | 'connected' = 'connecting';
  let isLate = false;
  const timer = setTimeout(() => {
    isLate = true;
    socket.destroy(new Error('timeout'));
  }, timeoutMs);
  try {
    await once(socket, 'connect');
    stage = 'connected';
    const detail = http === undefined ? null : await requestPage(socket, address, http);
    return detail === null ? { kind: 'passed' } : { kind: 'answered', detail, answer: 'data' };
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (stage === 'connected') {
      return {
        kind: 'answered', detail: isLate ? 'no response in time' : 'no valid response',
        answer: socket.bytesRead > 0 ? 'data' : isLate ? 'stall' : 'end',
      };
    }
    if (code === 'ECONNREFUSED') {
      return { kind: 'answered', detail: 'the connection is refused', answer: 'end' };
    }
    return isLate || code === 'EHOSTUNREACH' ? { kind: 'silent', detail: 'no answer' }
      : { kind: 'unknown', detail: `the host cannot connect (${code})` };
  } finally {
    clearTimeout(timer);
    socket.destroy();
  }
}
