/** Hosts: their state, images, cordons and membership. */
import * as resources from '../../contracts/api/resources.ts';
import * as results from '../../contracts/api/results/index.ts';
import { rethrowOutdatedLedger } from '../../contracts/outdated-ledger.ts';
import { hostImages, hostResources } from '../../contracts/status/inventory.ts';
import { listOperation, operation } from '../definition.ts';
import { readEdgeHosts, readEdgeReport } from '../edge/edge-hosts.ts';
import { changeImageOn, readImages, readResources } from '../host-status/inventory.ts';
import { findHost, readHosts, type Host } from '../hosts.ts';
import { required } from '../input/field.ts';
import * as kinds from '../input/kinds.ts';
import { requireKnown } from '../ledger/known-names.ts';
import { proposeOne } from '../ledger/propose-one.ts';

const reading = { access: 'read', resource: 'cluster' } as const;
const hostOf = (host: Host) => ({ ...host, gossip: host.gossip ?? undefined });

export const listHosts = listOperation({
  route: 'GET /v1/hosts', command: 'host list', summary: 'List hosts', ...reading,
  perform: readHosts,
  present: (hosts: readonly Host[]) => hosts.map(hostOf),
  item: resources.host, key: ({ host }) => host,
});

export const getHost = operation({
  route: 'GET /v1/hosts/{host}', command: 'host show <host>', ...reading,
  summary: 'Show a host\'s resources and VMs',
  perform: async (context, { host }) => findHost(host, await readHosts(context)),
  present: hostOf, output: resources.host,
});

export const getHostResources = operation({
  route: 'GET /v1/hosts/{host}/resources', command: 'host resources <host>', ...reading,
  summary: 'Show a host\'s storage and networks',
  perform: (context, { host }) => readResources(context, host), output: hostResources,
});

export const listImages = operation({
  route: 'GET /v1/images', command: 'host images', ...reading,
  summary: 'List the disk and ISO images of all hosts', perform: readImages, output: hostImages,
});

export const deleteImage = operation({
  route: 'DELETE /v1/hosts/{host}/images', command: 'host delete-image <host> <path>',
  summary: 'Delete an image of a host; VMs keep their disks',
  access: 'operate', resource: 'cluster', output: resources.change,
  input: { path: required(kinds.text('path', 'its path on that host, or its name')) },
  perform: async (context, { host, path }) => {
    (await changeImageOn(context, host, { version: 1, op: 'delete-image', path })).destroy();
    return { changed: true };
  },
});

const cordoning = (verb: 'cordon' | 'uncordon', summary: string) => operation({
  route: `POST /v1/hosts/{host}/${verb}`, command: `host ${verb} <host>`, summary,
  access: 'operate', resource: 'cluster', output: resources.change,
  perform: async (context, { host }) => {
    await requireKnown(context, { hosts: [host] });
    const cordoned = verb === 'cordon';
    return { changed: await proposeOne(context, { kind: 'cordon-host', host, cordoned }) };
  },
});

export const cordonHost = cordoning('cordon', 'Place no new VMs on a host; its VMs stay');
export const uncordonHost = cordoning('uncordon', 'Let a host accept VMs again');

const membership = (verb: 'remove' | 'readmit', summary: string) => operation({
  route: `POST /v1/hosts/{host}/${verb}`, command: `host ${verb} <host>`, summary,
  access: 'administer', resource: 'cluster', output: resources.change,
  perform: async (context, { host }) => ({
    changed: await proposeOne(context, { kind: `${verb}-host`, host })
      .catch(rethrowOutdatedLedger('removing hosts')),
  }),
});

export const removeHost = membership('remove', 'Remove an empty host from the cluster');
export const readmitHost = membership('readmit', 'Let a removed host join again');

export const listEdgeHosts = listOperation({
  route: 'GET /v1/edge-hosts', command: 'edge list', ...reading,
  summary: 'List edge hosts and their pending commands',
  perform: readEdgeHosts, item: resources.edgeHost, key: ({ host }) => host,
});

export const getEdgeHost = operation({
  route: 'GET /v1/edge-hosts/{host}', command: 'edge show <host>', ...reading,
  summary: 'Show an edge host\'s pending commands, usage and events',
  perform: (context, { host }) => readEdgeReport(context, host),
  output: resources.details, result: results.edgeReport,
});
