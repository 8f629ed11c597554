/** Finds and deletes the owner's Azure resources by their tags, and its blobs by their metadata. */
import type { CloudResource, ResourceKind } from '../../contracts/cloud/adapter.ts';
import { ifOwned, ownerTag, requireOwned, runTag } from '../naming.ts';
import type { Tags } from '../naming.ts';
import { ifFound, ignoring } from '../session.ts';
import { listAll, operate } from './account.ts';
import type { Azure, CallOptions, Collection } from './account.ts';
import { blobProperties } from './disks.ts';

interface Tagged {
  readonly name?: string;
  readonly tags?: Tags;
}

type List = (group: string, options: CallOptions) => AsyncIterable<Tagged>;
type Type = readonly [ResourceKind, string, Omit<Collection<Tagged>, 'createOrUpdate'>, List];

const typesOf = ({ compute, network }: Azure): Type[] => [
  ['vm', 'virtualMachines', compute.virtualMachines, compute.virtualMachines.list],
  ['nic', 'networkInterfaces', network.networkInterfaces, network.networkInterfaces.list],
  ['disk', 'disks', compute.disks, compute.disks.listByResourceGroup],
  ['point', 'snapshots', compute.snapshots, compute.snapshots.listByResourceGroup],
  ['firewall', 'networkSecurityGroups', network.networkSecurityGroups,
    network.networkSecurityGroups.list],
  ['network', 'virtualNetworks', network.virtualNetworks, network.virtualNetworks.list],
];

/** Metadata names cannot contain a hyphen. */
const blobTags = ({ metadata }: { metadata?: Tags }): Tags =>
  ({ [ownerTag]: metadata?.['owner'], [runTag]: metadata?.['run'] });

export async function owned(azure: Azure, run?: string): Promise<CloudResource[]> {
  const scope = { owner: azure.config.owner, run };
  const resources = await Promise.all(typesOf(azure).map(async ([kind, type, , list]) =>
    (await listAll(azure, `${type}.list`, (options) => list(azure.group, options)))
      .flatMap(({ name = '', tags }) => ifOwned(scope, { kind, id: name, tags }))));
  const blobs = await ignoring(listAll(azure, 'ListBlobs', ({ abortSignal }) =>
    azure.container.listBlobsFlat(
      { prefix: `nc-${run ?? ''}`, includeMetadata: true, abortSignal })),
  'ContainerNotFound') ?? [];
  return [
    ...resources.flat(),
    ...blobs.flatMap((blob) =>
      ifOwned(scope, { kind: 'point', id: blob.name, tags: blobTags(blob) })),
  ];
}

async function removeBlob(azure: Azure, resource: CloudResource): Promise<void> {
  const blob = azure.container.getPageBlobClient(resource.id);
  const properties = await blobProperties(azure, blob);
  if (properties === undefined) return;
  requireOwned(azure.config.owner, resource, blobTags(properties));
  await ifFound(azure.session.change('DeleteBlob', (abortSignal) => blob.delete({ abortSignal })));
}

export async function remove(azure: Azure, resource: CloudResource): Promise<void> {
  const { session, group, compute } = azure;
  const { kind, id } = resource;
  if (id.endsWith('.vhd')) return await removeBlob(azure, resource);
  const [, type, collection] = typesOf(azure).find(([known]) => known === kind) ?? [];
  const found = collection && await ifFound(session.read(`${type}.get`, (abortSignal) =>
    collection.get(group, id, { abortSignal })));
  if (collection === undefined || found === undefined) return;
  requireOwned(azure.config.owner, resource, found.tags);
  if (kind === 'point') {
    // A snapshot with a signed URL cannot be deleted.
    await ifFound(operate(azure, 'snapshots.revokeAccess', (options) =>
      compute.snapshots.revokeAccess(group, id, options)));
  }
  await ifFound(operate(azure, `${type}.delete`, (options) =>
    collection.delete(group, id, options)));
}
