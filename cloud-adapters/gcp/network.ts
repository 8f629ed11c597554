/** Firewall rules that isolate a VM, and the network of a drill. */
import type { CloudKey, IsolatedNetwork } from '../../contracts/cloud/adapter.ts';
import { nameOf, tagsOf } from '../naming.ts';
import { ifFound } from '../session.ts';
import { ensure, get, once, operate } from './account.ts';
import type { Firewall, Gcp } from './account.ts';

const anywhere = ['0.0.0.0/0'];
const everything = [{ IPProtocol: 'all' }];

export const configuredSubnet = (gcp: Gcp) => get(gcp, 'subnetworks.get', () =>
  gcp.subnetworks.get({ ...gcp.regional, subnetwork: gcp.config.subnet }, once));

/** Networks, subnets and rules have no labels, so their description holds the tags. */
const described = ({ config: { owner } }: Gcp, key: CloudKey, part: string) =>
  ({ name: nameOf(owner, key, part), description: JSON.stringify(tagsOf(owner, key.run)) });

async function ensureRule(gcp: Gcp, key: CloudKey, part: string, rule: Firewall): Promise<string> {
  const { firewalls, global } = gcp;
  const firewallResource = { ...rule, ...described(gcp, key, part) };
  await ensure(gcp, 'firewalls', {
    get: () => firewalls.get({ ...global, firewall: firewallResource.name }, once),
    insert: (requestId) => firewalls.insert({ ...global, requestId, firewallResource }, once),
  });
  return firewallResource.name;
}

/** A VM's NIC has no IPv6 unless it is asked for. */
const blockingRules: [string, Firewall][] = [
  ['block-in', { direction: 'INGRESS', sourceRanges: anywhere }],
  ['block-out', { direction: 'EGRESS', destinationRanges: anywhere }],
];

/** Blocks all traffic of the VMs in the configured network that have this network tag. */
export async function blockTag(gcp: Gcp, key: CloudKey, tag: string): Promise<string[]> {
  const { network = null } = await configuredSubnet(gcp);
  return await Promise.all(blockingRules.map(([part, rule]) => ensureRule(gcp, key, part,
    { ...rule, network, priority: 0, denied: everything, targetTags: [tag] })));
}

export const deleteRule = (gcp: Gcp, firewall: string): Promise<void> =>
  ifFound(operate(gcp, 'firewalls.delete', (requestId) =>
    gcp.firewalls.delete({ ...gcp.global, requestId, firewall }, once)));

export async function isolate(gcp: Gcp, key: CloudKey): Promise<IsolatedNetwork> {
  const { networks, subnetworks, global, regional } = gcp;
  const networkResource = { ...described(gcp, key, 'network'), autoCreateSubnetworks: false };
  await ensure(gcp, 'networks', {
    get: () => networks.get({ ...global, network: networkResource.name }, once),
    insert: (requestId) => networks.insert({ ...global, requestId, networkResource }, once),
  });
  const [network, ipCidrRange] = [`global/networks/${networkResource.name}`, '10.0.0.0/20'];
  const subnetworkResource = { ...described(gcp, key, 'subnet'), network, ipCidrRange };
  await ensure(gcp, 'subnetworks', {
    get: () => subnetworks.get({ ...regional, subnetwork: subnetworkResource.name }, once),
    insert: (requestId) => subnetworks.insert({ ...regional, requestId, subnetworkResource }, once),
  });
  const inside = { network, priority: 100, allowed: everything };
  const [firewall] = await Promise.all([
    ensureRule(gcp, key, 'deny-out', {
      network, priority: 200, denied: everything, direction: 'EGRESS', destinationRanges: anywhere,
    }),
    ensureRule(gcp, key, 'in', { ...inside, direction: 'INGRESS', sourceRanges: [ipCidrRange] }),
    ensureRule(gcp, key, 'out',
      { ...inside, direction: 'EGRESS', destinationRanges: [ipCidrRange] }),
  ]);
  return { network: networkResource.name, subnet: subnetworkResource.name, firewall };
}
