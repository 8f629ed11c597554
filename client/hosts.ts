/** Hosts: their state in the ledger and in gossip. */
import { CodedError } from '../contracts/failures.ts';
import { hostStatusOf, type HostStatus } from '../contracts/gossip-view.ts';
import type { HostProblem } from '../contracts/host-health.ts';
import { isSilent } from '../contracts/limits.ts';
import type { HostView } from '../contracts/ownership.ts';
import { hostLabels, type Labels } from '../contracts/placement/rules.ts';
import type { ClientContext } from './context.ts';
import { waitingVms } from './diagnosis/vm-state.ts';
import { hearHosts } from './host-status/gossip.ts';

export interface Host extends Pick<HostView, 'facts' | 'cordoned' | 'joinedAtMs' | 'silentForMs'> {
  /** The host's name. */
  readonly host: string;
  /** True if the ledger has had no heartbeat for longer than a restart of the runner takes. */
  readonly silent: boolean;
  /** Its failing health checks, failed systemd units included. */
  readonly problems: readonly HostProblem[];
  readonly labels: Labels;
  readonly vms: readonly string[];
  /** Those of `vms` that should be running but are not yet. */
  readonly vmsStarting: readonly string[];
  /** Free capacity and reachability as other hosts see them; null without gossip. */
  readonly gossip: HostStatus | null;
}

/** Sorted by name. */
export async function readHosts(context: ClientContext): Promise<readonly Host[]> {
  const ledger = await context.backend.ledger();
  const [hosts, entries] =
    await Promise.all([ledger.listHosts(), ledger.listVms({ form: 'summary' })]);
  const gossip = await hearHosts(context, hosts);
  return hosts.map(({ facts, cordoned, joinedAtMs, silentForMs, settings, problems = [] }) => {
    const owned = entries.filter(({ owner }) => owner === facts.name);
    return {
      host: facts.name, cordoned, joinedAtMs, silentForMs, facts, labels: hostLabels(settings),
      silent: isSilent({ silentForMs }), problems,
      vms: owned.map(({ vm }) => vm), vmsStarting: waitingVms(owned).map(({ vm }) => vm),
      gossip: hostStatusOf(gossip, facts.name),
    };
  }).toSorted((a, b) => (a.host < b.host ? -1 : 1));
}

/** Failure: host/unknown. */
export function findHost<T extends Pick<HostView, 'facts'>>(name: string, hosts: readonly T[]): T {
  const host = hosts.find(({ facts }) => facts.name === name);
  if (host === undefined) throw new CodedError('host/unknown', name);
  return host;
}
