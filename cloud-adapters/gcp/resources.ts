/** Finds and deletes the owner's GCP resources by their labels, and its objects by their folder. */
import type { CloudResource, ResourceKind } from '../../contracts/cloud/adapter.ts';
import { ifOwned, requireOwned } from '../naming.ts';
import type { Tags } from '../naming.ts';
import { ifFound } from '../session.ts';
import { get, once, operate } from './account.ts';
import type { Gcp } from './account.ts';
import { RunFolder } from './bucket.ts';
import { removeExport } from './export.ts';
import { isWritten, removeWritten, writtenPoints } from './upload.ts';

interface Labelled {
  readonly name?: string | null;
  readonly labels?: Tags | null;
  readonly description?: string | null;
}

/** What the SDK's clients have in common. */
interface Client {
  list(request: object, options: object): Promise<[Labelled[], ...unknown[]]>;
  get(request: object, options: object): Promise<[Labelled, ...unknown[]]>;
  delete(request: object, options: object): Promise<[{ latestResponse: unknown }, ...unknown[]]>;
}

/** The singular of a type is the name of its request field. */
const typesOf = (gcp: Gcp): [ResourceKind, string, Client, object][] => [
  ['vm', 'instance', gcp.instances, gcp.zonal], ['disk', 'disk', gcp.disks, gcp.zonal],
  ['point', 'snapshot', gcp.snapshots, gcp.global],
  ['firewall', 'firewall', gcp.firewalls, gcp.global],
  ['subnet', 'subnetwork', gcp.subnetworks, gcp.regional],
  ['network', 'network', gcp.networks, gcp.global],
];

function tagsIn({ labels, description }: Labelled): Tags {
  try {
    return labels ?? JSON.parse(description ?? '') as Tags;
  } catch {
    return {};
  }
}

export async function owned(gcp: Gcp, run?: string): Promise<CloudResource[]> {
  const scope = { owner: gcp.config.owner, run };
  const resources = await Promise.all(typesOf(gcp).map(async ([kind, type, client, place]) =>
    (await get(gcp, `${type}s.list`, () =>
      client.list({ ...place, filter: 'name eq nc-.*' }, once)))
      .flatMap((found) => ifOwned(scope, { kind, id: found.name ?? '', tags: tagsIn(found) }))));
  const runs = run === undefined
    ? (await new RunFolder(gcp).list('', true)).map((folder) => folder.slice(0, -1)) : [run];
  for (const name of runs) {
    resources.push((await writtenPoints(gcp, name))
      .map((id) => ({ kind: 'point', id, run: name })));
  }
  return resources.flat();
}

export async function remove(gcp: Gcp, resource: CloudResource): Promise<void> {
  const { kind, id, run } = resource;
  if (isWritten(id)) return await removeWritten(gcp, run, id);
  const [, type = '', client, place] = typesOf(gcp).find(([known]) => known === kind) ?? [];
  const request = { ...place, [type]: id };
  const found = client && await ifFound(get(gcp, `${type}s.get`, () => client.get(request, once)));
  if (client === undefined || found === undefined) return;
  requireOwned(gcp.config.owner, resource, tagsIn(found));
  if (kind === 'point') await removeExport(gcp, run, id);
  await ifFound(operate(gcp, `${type}s.delete`, (requestId) =>
    client.delete({ ...request, requestId }, once)));
}
