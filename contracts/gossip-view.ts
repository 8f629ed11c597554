/** The contract of the workflow `hearHosts`, which collects the hosts' gossip views. */
import { gossipFeature } from './host-capacity.ts';
import type { GossipedHost, GossipedCapacity } from './host-capacity.ts';
import type { HostName, RequestId } from './identity.ts';
import { isSilent } from './limits.ts';
import type { HostFacts } from './runner.ts';

// ---- 1. names -------------------------------------------------------------------------------
// Workflow id: identity.hearHostsId(request).
export const hearHostsType = 'hearHosts';

// ---- 2. input and outcome -------------------------------------------------------------------
export interface GossipViewInput {
  readonly version: 1;
  readonly request: RequestId;
  /** The hosts to query. A few are enough, because each knows about all. */
  readonly hosts: readonly HostName[];
}
/** The gossip view of one host. */
export interface GossipView {
  readonly by: HostName;
  readonly heard: readonly GossipedHost[];
}

/** With three, a partition between two hosts still leaves one that reaches both. */
export const viewCountMax = 3;

/** Chooses the hosts to query; none if no host has gossip on. */
export const whomToAsk = (
  hosts: readonly { readonly facts: HostFacts; readonly silentForMs: number }[],
): readonly HostName[] => hosts
  .filter((host) => host.facts.features.includes(gossipFeature) && !isSilent(host))
  .slice(0, viewCountMax).map(({ facts }) => facts.name as HostName);

export interface HostStatus {
  /** None of the queried hosts sees it as up. */
  readonly suspected: boolean;
  /** Its latest capacity report, or null. */
  readonly room: GossipedCapacity | null;
}

function statusOf(heard: readonly GossipedHost[]): HostStatus {
  const rooms = heard.flatMap(({ room }) => room ?? []).toSorted((a, b) => a.ageMs - b.ageMs);
  return { suspected: !heard.some(({ isUp }) => isUp), room: rooms[0] ?? null };
}

/** Merges the views of each host that any of them mentions. */
export function hostStatuses(views: readonly GossipView[]): Map<string, HostStatus> {
  const heard = new Map<string, GossipedHost[]>();
  for (const one of views.flatMap((view) => view.heard)) {
    heard.set(one.host, [...heard.get(one.host) ?? [], one]);
  }
  return new Map([...heard].map(([host, all]) => [host, statusOf(all)]));
}

/** Merges the views of one host. Returns null if no view mentions it. */
export function hostStatusOf(views: readonly GossipView[], host: string): HostStatus | null {
  const heard = views.flatMap((one) => one.heard.filter((other) => other.host === host));
  return heard.length === 0 ? null : statusOf(heard);
}

// ---- 3. status ------------------------------------------------------------------------------
// None: it is over in seconds.

// ---- 4. messages ----------------------------------------------------------------------------
// None: there is nothing to command.

// ---- 5. activities --------------------------------------------------------------------------
/** On a host's own queue. */
export interface GossipViewActivities {
  /** Returns the host's gossip view, which is empty with gossip off. Changes nothing. */
  tellHeardHosts(): Promise<readonly GossipedHost[]>;
}
