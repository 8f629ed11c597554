/**
 * What hosts say of themselves every second, and have heard of each other: a hint for people
 * and for placement. It comes late, and may be a lie; who owns a VM is said by the ledger.
 */
import type { HostName } from './identity.ts';

/** What a host that takes part names among its features. */
export const gossipFeature = 'gossip';

export interface HostCapacity {
  /** For guests, as measured: what a VM that comes would find. */
  readonly memoryFreeBytes: number;
  readonly coreCount: number;
  /** Threads that run or want to, on average over a minute. */
  readonly load: number;
}

export interface GossipedCapacity extends HostCapacity {
  /** Since the host said so, by its clock. */
  readonly ageMs: number;
}

/** Who is there says so every second, and all have heard it by then. */
export const statusAgeMsMax = 30_000;

/** What one host has heard of another. */
export interface GossipedHost {
  readonly host: HostName;
  /** False: it has not answered anybody for seconds. */
  readonly isUp: boolean;
  /** Null for nothing. */
  readonly room: GossipedCapacity | null;
}

/**
 * Probes may take a host that is gone to be there, where many datagrams are lost: its own words,
 * which nobody can say again with another time, tell how long ago it was.
 */
export const gossipedHost = ({ host, isUp, room }: GossipedHost): GossipedHost =>
  ({ host, room, isUp: isUp && (room === null || room.ageMs <= statusAgeMsMax) });
