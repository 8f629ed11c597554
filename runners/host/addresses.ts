/** The addresses that a host advertises to its peers, and the resolution of theirs. */
import { createSocket } from 'node:dgram';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { CodedError, FinalError } from '../../contracts/failures.ts';
import type { TargetEndpoint } from '../../contracts/migration/transport.ts';
import { isWildcard } from '../config.ts';
import type { HostConfig } from '../config.ts';

/** Returns the IP address of a name, IPv4 if it has both. Failure: host/unreachable. */
export async function resolveAddress(name: string): Promise<string> {
  if (isIP(name) !== 0) return name;
  try {
    return (await lookup(name, { order: 'ipv4first' })).address;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    // A name that does not exist is a mistake; only a failing resolver is worth a retry.
    const Failure = code === 'ENOTFOUND' ? FinalError : CodedError;
    throw new Failure('host/unreachable', `the name ${name} does not resolve (${code})`, error);
  }
}

/** The endpoint with IP addresses, which the data plane needs. Each attempt resolves it again. */
export async function resolveEndpoint(endpoint: TargetEndpoint): Promise<TargetEndpoint> {
  const laneAddress = await resolveAddress(endpoint.laneAddress);
  const peerAddress = endpoint.peerAddress === endpoint.laneAddress
    ? laneAddress : await resolveAddress(endpoint.peerAddress);
  return { ...endpoint, peerAddress, laneAddress };
}

/** This machine's address on the route to a server, or null. Connecting by UDP sends nothing. */
async function addressTowards(server: HostConfig['ledger']): Promise<string | null> {
  const address = await resolveAddress(server.address).catch(() => null);
  if (address === null) return null;
  const socket = createSocket(isIP(address) === 6 ? 'udp6' : 'udp4');
  try {
    socket.connect(server.port, address);
    await once(socket, 'connect');
    return socket.address().address;
  } catch {
    return null;
  } finally {
    socket.close();
  }
}

/** The address that leads to the ledger or, if that is on this machine, the only one there is. */
async function ownAddress(wildcard: string, ledger: HostConfig['ledger']): Promise<string> {
  const candidates = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? [])
    .filter(({ internal, scopeid = 0, family }) =>
      !internal && scopeid === 0 && (family === 'IPv4' || isIP(wildcard) === 6))
    .map(({ address }) => address);
  const routed = await addressTowards(ledger);
  if (routed !== null && candidates.includes(routed)) return routed;
  if (candidates.length === 1 && candidates[0] !== undefined) return candidates[0];
  throw new CodedError('input/invalid', `this host listens on ${wildcard}, which peers cannot `
    + `call: set advertiseAddress, e.g. "${candidates[0] ?? 'h1.example.net'}"`);
}

/**
 * Returns the address at which peers reach the lanes: never a wildcard. Failure: input/invalid if
 * it is not configured and cannot be inferred.
 */
export async function advertisedAddress(
  { advertiseAddress, lanes, peer, ledger }:
  Pick<HostConfig, 'advertiseAddress' | 'lanes' | 'peer' | 'ledger'>,
): Promise<string> {
  return advertiseAddress ?? [lanes.address, peer.address].find((address) => !isWildcard(address))
    ?? await ownAddress(lanes.address, ledger);
}

/** The control port shares the lanes' advertised address, unless it listens on its own. */
export const advertisedPeerAddress = (
  { advertiseAddress, peer }: Pick<HostConfig, 'advertiseAddress' | 'peer'>, laneAddress: string,
): string => advertiseAddress ?? (isWildcard(peer.address) ? laneAddress : peer.address);
