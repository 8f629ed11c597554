/** What the ledger keeps from a host, so that a stolen one reveals little about the others. */
import { createHmac } from 'node:crypto';
import { stagingBranch } from '../../contracts/cloud/ownership.ts';
import { isEdge } from '../../contracts/edge/host.ts';
import type { HostName, Identity, VmName } from '../../contracts/identity.ts';
import { replicatingHost } from '../../contracts/libvirt/residence.ts';
import type { VmEntry } from '../../contracts/ownership.ts';
import { isInForce, type KeyGrant } from '../../contracts/recovery/key-grants.ts';
import { repositoryFormatFeature } from '../../contracts/recovery/repository.ts';
import type { RepositoryEntry } from '../../contracts/recovery/repository.ts';
import { hostKey } from '../../contracts/vm-index/query.ts';
import type { LedgerState } from '../ownership/state.ts';

/** Removes the cloud-init data, which often holds secrets, of a VM that is not this host's. */
export function entryFor(host: string, entry: VmEntry | null): VmEntry | null {
  if (entry?.spec.boot.kind !== 'disk') return entry;
  const { owner, target, previous, phase, spec } = entry;
  // A 0.2.0 runner builds a VM from another site by the entry that it read before its Prepare.
  const mayMove = phase !== 'owned' || (owner === null && entry.site !== undefined);
  const mayRunIt = host === owner || (mayMove && host === target)
    || (mayMove && phase !== 'preparing' && host === previous);
  return mayRunIt ? entry
    : { ...entry, spec: { ...spec, boot: { ...entry.spec.boot, cloudInitUserData: null } } };
}

/** Without an owner, a host can make itself the target of a VM that a recovery site expects. */
const runsOn = (host: string, { owner, target, previous, phase }: VmEntry): boolean =>
  owner !== null && (host === owner || (phase === 'preparing' && host === target)
    // The source stores its last point after the commit.
    || (phase === 'unsettled' && host === previous));

/** A cloud move has a folder of its own, from which the disks still fill after its end. */
const isStagingOf = (state: LedgerState, host: string, folder: string): boolean =>
  state.lookup.select([hostKey(host)]).some(({ owner, cloudMove, lastCloudMove }) => owner === host
    && [cloudMove, lastCloudMove].some((move) => move && stagingBranch(move.run).vm === folder));

function grantsFor(state: LedgerState, host: string, vm: VmName, nowMs: number): KeyGrant[] {
  const entryOf = (name: VmName): VmEntry | undefined => state.vm(name)?.entry;
  const grants = state.records.read({ of: 'key-grant' }).records
    .map(({ value }) => value as KeyGrant).filter((grant) => grant.host === host);
  return grants.filter((grant) => grant.vm === vm && isInForce(grant, grants, { nowMs, entryOf }));
}

function mayHaveKeys(state: LedgerState, host: string, vm: VmName, nowMs: number): boolean {
  const entry = state.vm(vm)?.entry;
  if (entry !== undefined && (runsOn(host, entry) || entry.libvirt?.host === host)) return true;
  if (entry === undefined && isStagingOf(state, host, vm)) return true;
  return grantsFor(state, host, vm, nowMs).length > 0;
}

/** Whether the host gets the key for new files of the VM. A copy of the VM has another key. */
export const mayEncrypt = (host: string, entry: VmEntry): boolean =>
  // Without an owner too: a VM that arrives from another site needs its disks before the commit.
  runsOn(host, entry) || (entry.phase === 'preparing' && entry.target === host);

/** Whether the host gets the key of files that it has under this name. */
export function mayUnlock(state: LedgerState, host: string, vm: VmName, nowMs: number): boolean {
  const entry = state.vm(vm)?.entry;
  if (entry !== undefined && mayEncrypt(host, entry)) return true;
  // A former owner saves its last writes, or patches the disks that it kept for a failback.
  return grantsFor(state, host, vm, nowMs)
    .some(({ purpose }) => purpose === 'salvage' || purpose === 'recovery');
}

/** No host gets maintenance's credentials, or the key of a repository that has shares. */
function withSharesOf(
  vm: VmName | null, { maintenanceSecrets: _, keyShares, ...entry }: RepositoryEntry,
): RepositoryEntry {
  if (keyShares === undefined) return entry;
  const shown = { ...entry, secrets: keyShares.hostSecrets };
  if (vm === null) return shown;
  // The same as in native/replica/src/format/keys.rs.
  const shares = keyShares.ledgerShares.map((share) =>
    createHmac('sha256', Buffer.from(share, 'hex')).update(vm).digest('hex'));
  return { ...shown, vmShares: { vm, shares } };
}

/** An edge host gets only those repositories that protect its own VMs. */
export function repositoriesFor(
  { name: host, hostClass }: Identity, state: LedgerState,
  { vm, nowMs }: { readonly vm: VmName | undefined; readonly nowMs: number },
): readonly RepositoryEntry[] {
  const facts = state.host(host as HostName)?.facts;
  if (facts === undefined) return [];
  // A 0.2.0 runner would ignore `asOfMs`, and restore from the present.
  const readsPast = facts.features.includes(repositoryFormatFeature);
  const allowed = vm !== undefined && mayHaveKeys(state, host, vm, nowMs) ? vm : null;
  const all = state.allRepositories()
    .filter(({ asOfMs }) => asOfMs === undefined || readsPast)
    .map((entry) => withSharesOf(allowed, entry));
  // The facts may be those of a core host that had this name before.
  if (hostClass !== 'edge' && !isEdge(facts)) return all;
  const used = new Set(state.lookup.select([hostKey(host)]).map((entry) =>
    replicatingHost(entry) === host && entry.protection?.repository));
  return all.filter(({ name }) => used.has(name));
}
