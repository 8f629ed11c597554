/** Finds and deletes the owner's GCP resources by their marks, and its objects by their folder. */
import type { CloudResource, ResourceKind } from '../../contracts/cloud/adapter.ts';
import { ifOwned, ownerTag, requireOwned } from '../naming.ts';
import { lastPart } from './account.ts';
import type { Gcp, Instance } from './account.ts';
import { RunFolder } from './bucket.ts';
import { deleteResource, findResource, listResources } from './compute.ts';
import type { ResourceType } from './compute.ts';
import { mapRequests } from './concurrency.ts';
import { exportObject } from './export/reader.ts';
import { hasLabels, isOriginal, tagsIn } from './marks.ts';
import type { Markable } from './marks.ts';
import { removeWritten } from './prune.ts';
import { writtenPoints } from './upload.ts';

const types = new Map<ResourceKind, ResourceType>([
  ['vm', 'instance'], ['disk', 'disk'], ['point', 'snapshot'], ['firewall', 'firewall'],
  ['subnet', 'subnetwork'], ['network', 'network'],
]);

/** A VM that a backup tool has restored under its old name shows this only in its boot disk. */
async function isRestored(gcp: Gcp, { disks }: Instance): Promise<boolean> {
  const name = lastPart(disks?.[0]?.source);
  const disk = name === '' ? undefined : await findResource(gcp, 'disk', name);
  return Boolean(disk?.sourceSnapshot ?? disk?.sourceInstantSnapshot ?? disk?.sourceDisk);
}

async function isProven(gcp: Gcp, type: ResourceType, found: Markable, { id, run }: CloudResource):
Promise<boolean> {
  if (isOriginal(type, found)) {
    return type !== 'instance' || !await isRestored(gcp, found as Instance);
  }
  // Release 0.2.0 recorded a snapshot only by its export.
  return type === 'snapshot' && await new RunFolder(gcp, run).has(exportObject(id));
}

/** Compute Engine's resources with the owner's tags. */
async function tagged(gcp: Gcp, run: string | undefined, proof: 'proven' | 'unproven'):
Promise<CloudResource[]> {
  const { owner } = gcp.config;
  const lists = await mapRequests(types, async ([kind, type]) => {
    const filter = hasLabels(type) ? `labels.${ownerTag} = "${owner}"` : 'name eq nc-.*';
    return await mapRequests(await listResources(gcp, type, filter), async (found) => {
      const [resource] =
        ifOwned({ owner, run }, { kind, id: found.name ?? '', tags: tagsIn(found) });
      if (resource === undefined) return [];
      return await isProven(gcp, type, found, resource) === (proof === 'proven') ? [resource] : [];
    });
  });
  return lists.flat(2);
}

async function stored(gcp: Gcp, run: string): Promise<CloudResource[]> {
  const folder = new RunFolder(gcp, run);
  const archives = await folder.list('archives/', { delimiter: '/' });
  const points = [...await writtenPoints(gcp, run), ...await folder.list('exports/')];
  return [
    ...archives.map((id) => ({ kind: 'image', id, run } as const)),
    ...points.map((id) => ({ kind: 'point', id, run } as const)),
  ];
}

export async function owned(gcp: Gcp, run?: string): Promise<CloudResource[]> {
  const runs = run !== undefined ? [run] : (await new RunFolder(gcp).list('', { delimiter: '/' }))
    .filter((name) => name.endsWith('/')).map((name) => name.slice(0, -1));
  const objects = await mapRequests(runs, (name) => stored(gcp, name));
  return [...await tagged(gcp, run, 'proven'), ...objects.flat()];
}

export const unproven = (gcp: Gcp, run?: string): Promise<CloudResource[]> =>
  tagged(gcp, run, 'unproven');

const isWritten = ({ id }: CloudResource): boolean => id.startsWith('points/');

export async function removeTogether(gcp: Gcp, resources: readonly CloudResource[]):
Promise<CloudResource[]> {
  const written = resources.filter(isWritten);
  for (const [run, points] of Map.groupBy(written, (point) => point.run)) {
    await removeWritten(gcp, run, points.map(({ id }) => lastPart(id)));
  }
  return written;
}

export async function remove(gcp: Gcp, resource: CloudResource): Promise<void> {
  const { kind, id, run } = resource;
  if (isWritten(resource)) return await removeWritten(gcp, run, [lastPart(id)]);
  if (/^(archives|exports)\/./.test(id)) return await new RunFolder(gcp, run).deleteAll(id);
  const type = types.get(kind);
  const found = type && await findResource(gcp, type, id);
  if (type === undefined || found === undefined) return;
  requireOwned(gcp.config.owner, resource,
    await isProven(gcp, type, found, resource) ? tagsIn(found) : null);
  await deleteResource(gcp, type, id);
}
