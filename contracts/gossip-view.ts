/** The contract of the workflow `hearHosts`, in five blocks: what hosts hear of each other. */
import { gossipFeature } from './host-capacity.ts';
import type { GossipedHost, GossipedCapacity } from './host-capacity.ts';
import type { HostName, RequestId } from './identity.ts';
import { timing } from './limits.ts';
import type { HostView } from './ownership.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Workflow id: identity.hearHostsId(request).
export const hearHostsType = 'hearHosts';

// ---- 2. input and outcome -------------------------------------------------------------------
export interface GossipViewInput {
  readonly version: 1;
  readonly request: RequestId;
  /** Who is asked; a few will do, for all hear of all. */
  readonly hosts: readonly HostName[];
}
/** What one of them answered. */
export interface GossipView {
  readonly by: HostName;
  readonly heard: readonly GossipedHost[];
}

/** Two that are cut off from each other still leave one that hears both. */
const askedMax = 3;

/** Some that should answer; none where no host takes part in the gossip. */
export const whomToAsk = (hosts: readonly HostView[]): readonly HostName[] => hosts
  .filter(({ facts, silentForMs }) =>
    facts.features.includes(gossipFeature) && silentForMs <= timing.hostSilentMsMax)
  .slice(0, askedMax).map(({ facts }) => facts.name as HostName);

export interface HostStatus {
  /** Nobody who was asked hears that the host is there. */
  readonly suspected: boolean;
  /** The newest that it has said of itself; null for nothing. */
  readonly room: GossipedCapacity | null;
}

/** What is known of one host; null where nobody speaks of it. */
export function hostStatusOf(hearsay: readonly GossipView[], host: string): HostStatus | null {
  const heard = hearsay.flatMap((one) => one.heard.filter((other) => other.host === host));
  if (heard.length === 0) return null;
  const rooms = heard.flatMap(({ room }) => room ?? []).toSorted((a, b) => a.ageMs - b.ageMs);
  return { suspected: !heard.some(({ isUp }) => isUp), room: rooms[0] ?? null };
}

// ---- 3. status ------------------------------------------------------------------------------
// None: it is over in seconds.

// ---- 4. messages ----------------------------------------------------------------------------
// None: there is nothing to command.

// ---- 5. activities --------------------------------------------------------------------------
/** On a host's own queue. */
export interface GossipViewActivities {
  /** Changes nothing; empty at a host that takes no part in the gossip. */
  tellHeardHosts(): Promise<readonly GossipedHost[]>;
}
