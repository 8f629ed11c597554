/** Hosts: their state in the ledger and in gossip, cordons and removal. */
import { CodedError } from '../contracts/failures.ts';
import { hostStatusOf } from '../contracts/gossip-view.ts';
import type { HostStatus } from '../contracts/gossip-view.ts';
import type { HostProblem } from '../contracts/host-health.ts';
import { isSilent } from '../contracts/limits.ts';
import { rethrowOutdatedLedger } from '../contracts/outdated-ledger.ts';
import type { HostView } from '../contracts/ownership.ts';
import { hostLabels, type Labels } from '../contracts/placement/rules.ts';
import type { ClientContext } from './context.ts';
import { hearHosts } from './host-status/gossip.ts';
import { readHostName } from './parse.ts';
import { proposeOne } from './ledger/propose-one.ts';
import { waitingVms } from './diagnosis/vm-state.ts';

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

export interface Hosts {
  /** All hosts, sorted by name. */
  list(): Promise<readonly Host[]>;
  get(host: string): Promise<Host>;
  /** Places no new VMs on a host. Returns false if it was cordoned already. */
  cordon(host: string): Promise<boolean>;
  /** Lets a host accept VMs again. Returns false if it was not cordoned. */
  uncordon(host: string): Promise<boolean>;
  /**
   * Removes a host from the cluster; its runner cannot join again. Returns false if it was removed
   * already. Throws `host/in-use` while a VM depends on it. Its certificate stays valid.
   */
  remove(host: string): Promise<boolean>;
  /** Lets a removed host join again, cordoned. Returns false if it is not removed. */
  readmit(host: string): Promise<boolean>;
}

async function list(context: ClientContext): Promise<readonly Host[]> {
  const ledger = await context.backend.ledger();
  const [hosts, entries] = await Promise.all([ledger.listHosts(), ledger.listVms()]);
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

async function setCordon(
  context: ClientContext, name: string, cordoned: boolean,
): Promise<boolean> {
  const host = readHostName(name);
  findHost(host, await (await context.backend.ledger()).listHosts());
  return proposeOne(context, { kind: 'cordon-host', host, cordoned });
}

async function setMembership(
  context: ClientContext, name: string, kind: 'remove-host' | 'readmit-host',
): Promise<boolean> {
  return proposeOne(context, { kind, host: readHostName(name) })
    .catch(rethrowOutdatedLedger('removing hosts'));
}

export const hostsOf = (context: ClientContext): Hosts => ({
  list: () => list(context),
  get: async (name) => findHost(readHostName(name), await list(context)),
  cordon: (name) => setCordon(context, name, true),
  uncordon: (name) => setCordon(context, name, false),
  remove: (name) => setMembership(context, name, 'remove-host'),
  readmit: (name) => setMembership(context, name, 'readmit-host'),
});
