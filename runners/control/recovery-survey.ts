/** What the repository and this site's ledger say about a VM that is to be recovered. */
import { CodedError, failureReport } from '../../contracts/failures.ts';
import { replicatingHost } from '../../contracts/libvirt/residence.ts';
import { timing } from '../../contracts/limits.ts';
import type { Ledger, VmEntry } from '../../contracts/ownership.ts';
import { excludableDisks, excluding } from '../../contracts/recovery/excluded-disks.ts';
import { defaultRpoMs, protection } from '../../contracts/recovery/protection.ts';
import type { Protection } from '../../contracts/recovery/protection.ts';
import type { RecoveryControlActivities, VmSurvey } from '../../contracts/recovery/recovery.ts';
import { currentBranch, deletedSuccessor } from '../../contracts/recovery/repository.ts';
import type { Branch, Point } from '../../contracts/recovery/repository.ts';
import { pointText } from '../../contracts/recovery/restore.ts';
import { continuedIn, copyMarkOf } from '../../lib/repository/copy/mark.ts';
import { findPoint, foundPoint, pointAt } from '../../lib/repository/find-point.ts';
import { findGroupPoint, type ChosenPoint } from '../../lib/repository/group-sets.ts';
import type { Repository } from '../../lib/repository/repository.ts';
import {
  latestBranch, newestPointOf, openSuccessor, withRenewed,
} from '../../lib/repository/succession.ts';
import { damageOf, isDamage } from '../../lib/repository/try-point.ts';
import { readHistory } from '../../lib/repository/vm-history.ts';

type Request = Parameters<RecoveryControlActivities['surveyRecovery']>[0];

/** Follows the seals, also those of branches that have expired or were deleted. */
async function lastSuccessor(
  store: Repository, vm: string, branches: readonly Branch[], first: string | undefined,
): Promise<Branch | null> {
  const names = new Set(first === undefined ? [] : [first]);
  let seal: Branch['seal'] = null;
  for (const name of names) {
    const branch = branches.find((one) => one.branch === name);
    const { seal: next } = branch ?? await store.findSeal({ vm, branch: name });
    if (next === null) return branch ?? (seal && openSuccessor(store, vm, seal));
    const copy = continuedIn(next);
    if (copy !== undefined) throw new CodedError('recovery/continued', `it goes on in ${copy}`);
    if (next.successor !== deletedSuccessor) names.add(next.successor);
    seal = next;
  }
  return null;
}

/** `chain` is the VM's branch with those that it has renewed. */
async function localState(
  ledger: Ledger, entry: VmEntry | null, chain: readonly Branch[], repository: string,
): Promise<VmSurvey['local']> {
  const host = entry && replicatingHost(entry);
  if (entry === null || host === null) return null;
  const place = { host, ...entry.libvirt && { isDomain: true as const } };
  const view = (await ledger.listHosts()).find(({ facts }) => facts.name === host);
  const isSilent = (view?.silentForMs ?? Infinity) > timing.hostSilentMsMax;
  const known = entry.protection ?? entry.formerProtection;
  // No seal in a second copy makes a host give up its VM.
  const isCurrent = entry.ceded === undefined
    && chain.some((one) => known?.branch === one.branch || copyMarkOf(one) !== undefined);
  if (isCurrent) return { ...place, state: isSilent ? 'lost' : 'current' };
  if (entry.protection === undefined && entry.ceded === undefined) {
    // Its host watches for no seal, so nothing would end it.
    throw new CodedError('vm/exists', `${host} has an unprotected old copy; delete it first`);
  }
  if (!isSilent && entry.ceded === undefined && known?.repository !== repository) {
    throw new CodedError('vm/exists',
      `${host} has an old copy that looks for no seal in ${repository}; delete it first`);
  }
  return isSilent ? null : { ...place, state: 'former' };
}

/** A point that no host has written, such as a cloud VM's, states no policy. */
const policyOf = ({ vm: id, branch, head }: Branch, repository: string): Protection => ({
  rpoMs: defaultRpoMs, fencing: 'manual', group: null, applicationConsistentEveryMs: null,
  ...protection.strip().safeParse(head.details?.['protection']).data, repository, id, branch,
});

/** An earlier point may lack a disk that the policy excludes, or boot from it. */
const fittedTo = ({ spec }: Point, { excludedDisks, ...policy }: Protection): Protection => ({
  ...policy, ...excluding(excludedDisks?.filter((disk) => excludableDisks(spec).includes(disk))),
});

/** The branch that a recovery would seal, and all branches of the same VM. */
async function readBranches(store: Repository, entry: VmEntry | null, { vm, repository }: Request) {
  if (entry?.cloudMove) throw new CodedError('migration/open', entry.cloudMove.migration);
  if (entry?.cloud) throw new CodedError('vm/in-cloud', `${vm} is in ${entry.cloud.cloud}`);
  const known = entry?.protection ?? entry?.formerProtection;
  const isFromHere = known !== undefined && (known.repository === repository
    || (await store.listBranches(known.id)).some((one) => copyMarkOf(one) !== undefined));
  if (entry !== null && (!isFromHere || replicatingHost(entry) === null)) {
    throw new CodedError('vm/exists', `this site has a VM ${vm} that is not from ${repository}; `
      + `delete it, or boot a copy with \`novacron restore ${vm} --from ${repository} `
      + '--point latest --as NAME`');
  }
  const id = known?.id ?? vm;
  const { own, earlier } = await readHistory(store, id, entry).catch((error: unknown) => {
    throw !isDamage(error) ? error : new CodedError(error.code, `${error.detail}; it is the last `
      + 'object of its branch. Put it back, or boot a copy with `novacron restore --point ID --as '
      + 'NAME`. Delete it only if the host of that branch is destroyed, as it fences that host',
    error);
  });
  const branch = await lastSuccessor(store, id, [...own, ...earlier], known?.branch)
    ?? await lastSuccessor(store, id, own, currentBranch(own)?.branch);
  const newest = branch && newestPointOf([branch, ...own], branch);
  if (branch !== null && newest !== null) return { branch, newest, own };
  throw new CodedError('repository/no-point', `${vm} has none${entry && earlier.length > 0
    ? `; to recover another VM of that name, delete the ${vm} of this site` : ''}`);
}

/** Bisects by time. Damage spoils the points after it, up to the next full copy. */
async function lastIntactPoint(store: Repository, branches: readonly Branch[], damaged: Point) {
  let intact: Point | null = null;
  for (let [fromMs, untilMs] = [0, damaged.capturedAtMs - 1]; fromMs <= untilMs;) {
    // The first step skips the years before the VM.
    const atMs = fromMs > 0 ? Math.floor((fromMs + untilMs) / 2)
      : Math.min(untilMs, ...branches.map(({ createdAtMs }) => createdAtMs));
    const point = await pointAt(store, branches, atMs);
    if (point === null || point.capturedAtMs < fromMs) fromMs = atMs + 1;
    else if (await damageOf(store, point) === null) [intact, fromMs] = [point, atMs + 1];
    else untilMs = point.capturedAtMs - 1;
  }
  return intact;
}

async function requireIntact(store: Repository, branches: readonly Branch[], point: Point) {
  const damage = await damageOf(store, point);
  if (damage === null) return;
  const intact = await lastIntactPoint(store, branches, point);
  throw new CodedError(damage.code, `${damage.detail}; ${intact === null
    ? 'no earlier point that opens was found' : `${pointText(intact)} opens: repeat the command `
      + `with --point ${new Date(intact.capturedAtMs).toISOString()}`}`, damage);
}

async function findWanted(
  store: Repository, { vm, point: wanted }: Request, id: string, entry: VmEntry | null,
): Promise<ChosenPoint> {
  const point = await findPoint(store, { vm, id, entry, point: wanted });
  if (point.earlierVm === undefined) return { point };
  // The seal would fence one VM and start another.
  throw new CodedError('repository/no-point', `${wanted} is of an earlier VM named ${vm}; boot it `
    + `with \`novacron restore ${vm} --point ${pointText(point)} --from REPOSITORY --as NAME\``);
}

export async function survey(
  ledger: Ledger, store: Repository, request: Request,
): Promise<VmSurvey> {
  const { repository, vm, point: wanted } = request;
  const entry = await ledger.readVm(vm);
  const { branch, newest: ofBranch, own } = await readBranches(store, entry, request);
  const { sequence, storedAtMs, details } = branch.head;
  const copyOf = copyMarkOf(branch)?.source;
  // A copy may lag behind this site's ledger, which takes only a branch of a later epoch.
  const epoch = Math.max(branch.head.epoch, copyOf && entry ? entry.epoch : 0);
  const policy = policyOf(branch, repository);
  // Before the searches below, during which a living host would seem silent.
  const nowMs = await store.storeTimeMs();
  const chain = withRenewed([branch, ...own], branch.branch);
  let local = await localState(ledger, entry, chain, repository);
  const isHere = local?.state === 'current';
  // The ledger does not record the starts of a domain.
  const hasRunHere = isHere
    && (entry?.recovery === undefined || entry.lastStarted > 0 || entry.libvirt !== undefined);
  const latest = latestBranch(own, branch, isHere ? !hasRunHere : undefined);
  const newest = newestPointOf(own, latest) ?? ofBranch;
  const continues = isHere && latest === branch && wanted === 'latest';
  // The closing points of a handover are consistent with each other.
  const group = latest.head.details?.['released'] === true || continues ? null : policy.group;
  let chosen = wanted !== 'latest' ? await findWanted(store, request, branch.vm, entry)
    : group === null ? { point: newest } : await findGroupPoint(store, newest, group);
  const { point } = chosen;
  if (!hasRunHere) await requireIntact(store, own, point);
  // A branch lists its parent as its own first point.
  const isRecorded = branch.parent !== null && [branch.parent, { ...branch, sequence: 1 }]
    .some((one) => pointText(one) === pointText(point));
  if (local?.state === 'current' && !continues && !isRecorded) {
    if (!hasRunHere) local = { ...local, state: 'unstarted' };
    else chosen = { point: newest, warning: failureReport('recovery/started', `it keeps its disks; `
      + `stop it and run \`novacron restore ${vm} --point ${pointText(point)} --yes\``) };
  }
  const isNewest = pointText(chosen.point) === pointText(newest);
  return {
    vm, point: foundPoint(repository, chosen), local, ...copyOf && { copyOf },
    protection: fittedTo(chosen.point, policy),
    pointAgeMs: Math.max(0, nowMs - chosen.point.capturedAtMs),
    isNewest, ...wanted !== 'latest' && !isNewest && { isRollback: true },
    head: { branch: branch.branch, sequence, epoch },
    writer: typeof details?.['host'] === 'string' ? details['host'] : null,
    silentForMs: Math.max(0, nowMs - storedAtMs),
    state: details?.['released'] === true ? 'released'
      : details?.['claimed'] === true ? 'claimed' : 'active',
  };
}
