/**
 * Liveness and capacity that hosts gossip every second. It is a hint for operators and placement:
 * it can be stale or false, and only the ledger decides ownership.
 */
import type { HostName } from './identity.ts';

/** Feature of a host that has gossip on. */
export const gossipFeature = 'gossip';

export interface HostCapacity {
  /** Measured memory that is available to an incoming VM. */
  readonly memoryFreeBytes: number;
  readonly coreCount: number;
  /** The one-minute load average. */
  readonly load: number;
}

export interface GossipedCapacity extends HostCapacity {
  /** Age of the report, by the reporting host's clock. */
  readonly ageMs: number;
}

/** A live host reports every second, so an older report means that it is down. */
export const statusAgeMsMax = 30_000;

/** One host's view of another. */
export interface GossipedHost {
  readonly host: HostName;
  /** False if it has answered no probe for several seconds. */
  readonly isUp: boolean;
  /** Its latest capacity report, or null. */
  readonly room: GossipedCapacity | null;
}

/**
 * Marks a host as down when its last report is old. Under heavy datagram loss, probes can miss a
 * dead host; its signed report cannot be replayed with a newer time.
 */
export const gossipedHost = ({ host, isUp, room }: GossipedHost): GossipedHost =>
  ({ host, room, isUp: isUp && (room === null || room.ageMs <= statusAgeMsMax) });
