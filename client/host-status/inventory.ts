/** Asks runners for their storage, networks and images, and for their guests' addresses. */
import type { Socket } from 'node:net';
import { isEdge } from '../../contracts/edge/host.ts';
import { CodedError } from '../../contracts/failures.ts';
import { isSilent } from '../../contracts/limits.ts';
import type { HostView } from '../../contracts/ownership.ts';
import type { HostRead, HostReadAnswers } from '../../contracts/status/host-reads.ts';
import { inventoryFeature } from '../../contracts/status/inventory.ts';
import type {
  GuestAddresses, HostImages, HostResources, ReportedAddresses,
} from '../../contracts/status/inventory.ts';
import type { ClientContext } from '../context.ts';
import { failureOfError } from '../failure-of-error.ts';
import { readFromHost, requestImageChange, type ImageRequest } from '../host-socket.ts';
import { findHost } from '../hosts.ts';
import { readEntry } from '../vms.ts';
import { connectToRunner, hostsAtOnce } from './direct-reads.ts';

const hostsOf = async ({ backend }: ClientContext) => (await backend.ledger()).listHosts();

/** Failures: host/outdated, host/unreachable. */
async function reach({ backend }: ClientContext, host: HostView): Promise<Socket> {
  const { name, features } = host.facts;
  if (!features.includes(inventoryFeature)) {
    throw new CodedError('host/outdated', `the runner of ${name} needs an upgrade for this`);
  }
  const socket = isSilent(host) ? null : await connectToRunner(backend, host.facts);
  if (socket === null) throw new CodedError('host/unreachable', `${name} does not answer`);
  return socket;
}

async function read<Query extends HostRead>(context: ClientContext, host: HostView, query: Query) {
  const socket = await reach(context, host);
  return await readFromHost(socket, host.facts.name, query)
    .finally(() => socket.destroy()) as HostReadAnswers[Query['kind']];
}

export const readResources = async (context: ClientContext, host: string): Promise<HostResources> =>
  read(context, findHost(host, await hostsOf(context)), { kind: 'resources' });

/** Without an answer from the agent, the static addresses of the spec. */
export async function readAddresses(context: ClientContext, name: string): Promise<GuestAddresses> {
  const { vm, owner, desired, spec, libvirt } = await readEntry(context, name);
  const unknown = (problem: string) => ({ addresses: [], problem, isDisconnected: false });
  const away = libvirt === undefined ? `${vm} runs on no host here` : 'see `virsh domifaddr`';
  const told = owner === null || desired === 'stopped' ? unknown(away)
    : await read(context, findHost(owner, await hostsOf(context)), { kind: 'addresses', vm })
      .catch((error: unknown) => unknown(failureOfError(error).detail));
  const addresses = spec.nics.flatMap(({ name: card, address }) =>
    (address === undefined ? [] : { address, card, source: 'spec' as const }));
  return told.problem === null ? told : { ...told, addresses };
}

async function onCoreHosts(context: ClientContext, visit: (host: HostView) => Promise<unknown>) {
  const hosts = (await hostsOf(context)).filter(({ facts }) => !isEdge(facts));
  for (let first = 0; first < hosts.length; first += hostsAtOnce) {
    await Promise.all(hosts.slice(first, first + hostsAtOnce).map(visit));
  }
}

/** One request for each host. It leaves out the VMs whose agent or host does not answer. */
export async function readAllAddresses(context: ClientContext): Promise<ReportedAddresses[]> {
  const entries = (await (await context.backend.ledger()).listVms())
    .filter(({ spec, desired }) => spec.guestAgent && desired !== 'stopped');
  const rows: ReportedAddresses[] = [];
  await onCoreHosts(context, async (host) => {
    const own = entries.filter(({ owner }) => owner === host.facts.name);
    if (own.length === 0) return;
    const told = await read(context, host, { kind: 'cardAddresses', vms: own.map(({ vm }) => vm) })
      .catch(() => []);
    rows.push(...own.map(({ vm, spec: { project } }, at) =>
      ({ vm, project, addresses: told[at] ?? [] })));
  });
  return rows.filter(({ addresses }) => addresses.length > 0)
    .toSorted((a, b) => a.vm.localeCompare(b.vm));
}

export async function readImages(context: ClientContext): Promise<HostImages> {
  const { images, notes }: HostImages = { images: [], notes: [] };
  await onCoreHosts(context, (host) => read(context, host, { kind: 'images' }).then(
    (found) => images.push(...found.map((one) => ({ ...one, host: host.facts.name }))),
    (error: unknown) => notes.push(failureOfError(error).detail)));
  images.sort((a, b) => a.name.localeCompare(b.name) || a.host.localeCompare(b.host));
  return { images, notes: notes.toSorted() };
}

/** Otherwise a VM's host would decide which of the two it gets. */
export async function refuseTakenImage(context: ClientContext, name: string): Promise<void> {
  const taken = (await readImages(context)).images.find((one) => one.name === name);
  if (taken === undefined) return;
  throw new CodedError('input/invalid',
    `${name} exists on ${taken.host}; choose another name, or delete it from every host`);
}

/** Returns the paused connection, on which an upload's bytes follow. */
export async function changeImageOn(
  context: ClientContext, host: string, request: ImageRequest,
): Promise<Socket> {
  const socket = await reach(context, findHost(host, await hostsOf(context)));
  await requestImageChange(socket, host, request).catch((error: unknown) => {
    socket.destroy();
    throw error;
  });
  return socket;
}
