/** The control worker's steps of a recovery: it reads and seals branches, and tells the ledger. */
import { setTimeout as sleep } from 'node:timers/promises';
import { codedActivities, withHeartbeat } from '../../activities/coded-activity.ts';
import { isOpen, LedgerSteps } from '../../activities/ledger-steps.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { VmName } from '../../contracts/identity.ts';
import { timing } from '../../contracts/limits.ts';
import type { Ledger, VmEntry } from '../../contracts/ownership.ts';
import { defaultRpoMs, protection } from '../../contracts/recovery/protection.ts';
import type { Protection } from '../../contracts/recovery/protection.ts';
import { recoveryTiming } from '../../contracts/recovery/recovery.ts';
import type {
  Claim, RecoveryControlActivities, VmSurvey,
} from '../../contracts/recovery/recovery.ts';
import {
  branchName, currentBranch, deletedSuccessor,
} from '../../contracts/recovery/repository.ts';
import type { Branch, PointId, Seal } from '../../contracts/recovery/repository.ts';
import { findPoint } from '../../lib/repository/find-point.ts';
import { findGroupPoint } from '../../lib/repository/group-sets.ts';
import { openRepository } from '../../lib/repository/registry.ts';
import type { Repository } from '../../lib/repository/repository.ts';

type InputOf<Name extends keyof RecoveryControlActivities> =
  Parameters<RecoveryControlActivities[Name]>[0];

/** Keeps the chosen point until the new branch does, also if a later run has to open that. */
const pinMs = 7 * 86_400_000;

/** The second half of a seal. Any later recovery completes it if the claimant has stopped. */
function openSuccessor(store: Repository, vm: string, seal: Seal): Promise<Branch> {
  const { parent, ...details } = seal.details as { readonly parent: PointId };
  return store.createBranch({ vm, branch: seal.successor, epoch: seal.epoch, parent, details });
}

/** Follows the seals. Another VM of the same name may have newer branches. */
function lastSuccessor(branches: readonly Branch[], name: string | undefined): Branch | undefined {
  const branch = branches.find((one) => one.branch === name);
  return (branch?.seal && lastSuccessor(branches, branch.seal.successor)) ?? branch;
}

async function localState(
  ledger: Ledger, entry: VmEntry | null, branch: string,
): Promise<VmSurvey['local']> {
  if (entry?.owner == null) return null;
  const host = entry.owner;
  const view = (await ledger.listHosts()).find(({ facts }) => facts.name === host);
  const isSilent = (view?.silentForMs ?? Infinity) > timing.hostSilentMsMax;
  const isCurrent = entry.ceded === undefined
    && (entry.protection ?? entry.formerProtection)?.branch === branch;
  if (isCurrent) return { host, state: isSilent ? 'lost' : 'current' };
  if (entry.protection === undefined && entry.ceded === undefined) {
    // Its host watches for no seal, so nothing would end it.
    throw new CodedError('vm/exists', `${host} has an unprotected old copy; delete it first`);
  }
  return isSilent ? null : { host, state: 'former' };
}

/** A point that no host has written, such as a cloud VM's, states no policy. */
const policyOf = ({ vm: id, branch, head }: Branch, repository: string): Protection => ({
  rpoMs: defaultRpoMs, fencing: 'manual', group: null, applicationConsistentEveryMs: null,
  ...protection.strip().safeParse(head.details?.['protection']).data, repository, id, branch,
});

async function survey(
  ledger: Ledger, store: Repository, { repository, vm, point: wanted }: InputOf<'surveyRecovery'>,
): Promise<VmSurvey> {
  const entry = await ledger.readVm(vm);
  if (entry?.cloudMove) throw new CodedError('migration/open', entry.cloudMove.migration);
  if (entry?.cloud) throw new CodedError('vm/in-cloud', `${vm} is in ${entry.cloud.cloud}`);
  const known = entry?.protection ?? entry?.formerProtection;
  if (entry !== null && (known?.repository !== repository || entry.owner === null)) {
    throw new CodedError('vm/exists', `this site has a VM ${vm} that is not from ${repository}`);
  }
  const id = known?.id ?? vm;
  const branches = await store.listBranches(id);
  let branch = lastSuccessor(branches, known?.branch) ?? currentBranch(branches);
  if (branch?.seal) {
    branch = branch.seal.successor === deletedSuccessor ? null
      : await openSuccessor(store, id, branch.seal);
  }
  if (branch?.newest == null) throw new CodedError('repository/no-point', `${vm} has none`);
  const { sequence, epoch, storedAtMs, details } = branch.head;
  const policy = policyOf(branch, repository);
  // The closing points of a handover are consistent with each other.
  const needsSet = policy.group !== null && details?.['released'] !== true;
  const point = wanted !== 'latest' ? await findPoint(store, { vm, id, point: wanted })
    : (needsSet ? await findGroupPoint(store, branch.newest) : null) ?? branch.newest;
  const nowMs = await store.storeTimeMs();
  const source = { repository, vm: id, branch: point.branch, sequence: point.sequence };
  return {
    vm, point: { source, takenAtMs: point.capturedAtMs, spec: point.spec },
    pointAgeMs: Math.max(0, nowMs - point.capturedAtMs),
    isNewest: point.branch === branch.newest.branch && point.sequence === branch.newest.sequence,
    head: { branch: branch.branch, sequence, epoch },
    writer: typeof details?.['host'] === 'string' ? details['host'] : null,
    silentForMs: Math.max(0, nowMs - storedAtMs),
    state: details?.['released'] === true ? 'released'
      : details?.['claimed'] === true ? 'claimed' : 'active',
    protection: policy,
    local: await localState(ledger, entry, branch.branch),
  };
}

async function seal(
  store: Repository, { survey: seen, evidence, tag, target }: InputOf<'sealBranch'>,
): Promise<Claim> {
  const { repository: _, ...parent } = seen.point.source;
  const epoch = seen.head.epoch + 1;
  const policy = { ...seen.protection, branch: branchName(epoch, tag) };
  const own = {
    successor: policy.branch, epoch,
    details: { parent, host: target, protection: policy, claimed: true, evidence },
  };
  const pin = { vm: parent.vm, holder: policy.branch };
  await store.pin({ point: parent, holder: pin.holder, ttlMs: pinMs });
  const { won, branch } = await store.seal(
    { vm: parent.vm, branch: seen.head.branch, seal: own, afterSequence: seen.head.sequence });
  if (won) await openSuccessor(store, parent.vm, own);
  // Hosts and operators may lack the right to delete, and a pin expires by itself.
  await store.unpin(pin).catch(() => undefined);
  if (won) return { vm: seen.vm, epoch, protection: policy, point: seen.point.source, evidence };
  throw branch.seal === null
    ? new CodedError('recovery/alive', `${seen.writer ?? 'its host'} has just written again`)
    : new CodedError('recovery/claimed', `it was claimed for ${branch.seal.details?.['host']}`);
}

export function recoveryActivities(
  cluster: { readonly ledger: Ledger; readonly payloadKeysPath: string | null },
): RecoveryControlActivities {
  const steps = new LedgerSteps(cluster.ledger);
  const withStore = <T>(name: string, use: (store: Repository) => Promise<T>): Promise<T> =>
    withHeartbeat(async (signal) => use((await openRepository(cluster, name)).withSignal(signal)));
  const isCeded = async (vm: VmName, repository: string): Promise<boolean> => {
    const entry = await steps.entry(vm);
    if (isOpen(entry)) throw new CodedError('migration/open', `${entry.migration}`);
    if (entry.protection?.repository === repository) return entry.ceded !== undefined;
    throw new CodedError('input/invalid',
      `${vm} is not protected to ${repository}; run \`novacron protect ${vm} --to ${repository}\``);
  };
  return codedActivities<RecoveryControlActivities>({
    surveyRecovery: (input) =>
      withStore(input.repository, (store) => survey(cluster.ledger, store, input)),
    sealBranch: (input) =>
      withStore(input.survey.protection.repository, (store) => seal(store, input)),
    awaitWitnessLease: () =>
      withHeartbeat((signal) => sleep(recoveryTiming.witnessWaitMs, undefined, { signal })),
    recordRecovery: (input) => withHeartbeat(
      async () => void await steps.accepted(input.vm, { kind: 'recover', ...input })),
    readRecovered: async ({ vm }) => {
      const { epoch, spec, lastStarted, recovery } = await steps.entry(vm);
      return { epoch, spec, unstarted: lastStarted === 0 ? recovery?.point ?? null : null };
    },
    checkHandover: async ({ plan: { vms, repository } }) => {
      const found = await Promise.all(vms.map(({ name }) => isCeded(name, repository)));
      return { ceded: vms.filter((_, index) => found[index]).map(({ name }) => name) };
    },
  });
}
