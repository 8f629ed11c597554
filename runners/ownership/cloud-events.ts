/**
 * Rules of VMs in clouds, and of moves to and from them (docs/models/VmCloud.tla). A source host
 * stays the owner until the move is settled, so that it keeps the disks; the stage decides who may
 * run.
 */
import { addressesOf, stagingBranch } from '../../contracts/cloud/ownership.ts';
import type { CloudEvent, CloudMove, CloudResidence } from '../../contracts/cloud/ownership.ts';
import { isCloudName } from '../../contracts/cloud/places.ts';
import type { LedgerEvent, VmEntry } from '../../contracts/ownership.ts';
import type { Circumstances, Decision, VmCase } from './decision.ts';
import {
  causeText, changedRecord, decided, firstRecord, lastEpochOf, leaseFrom, moveAfterEpochChange,
  nextEpoch, refused, refusedHost, refusedName, repeated, visibleEntry, wrongEpoch, wrongRole,
} from './decision.ts';
import { refusedWhilePending } from './edge-events.ts';
import { refusedReplacement } from './recovery-events.ts';
import { firstEpochAfter } from './site-events.ts';
import type { LedgerView } from './state.ts';

type Of<K extends CloudEvent['kind']> = Extract<CloudEvent, { readonly kind: K }>;
type StepEvent =
  Of<'cloud-stop' | 'cloud-commit' | 'cloud-settle' | 'cloud-abort' | 'cloud-return'>;
type LaunchEvent = Of<'cloud-keep' | 'cloud-revoke' | 'cloud-relaunch' | 'cloud-launched'>;

export const isCloudEvent = (event: LedgerEvent): event is CloudEvent =>
  event.kind.startsWith('cloud-');

/** Whether an open move lets an ordinary event through. Unlisted kinds wait for its end. */
function allows({ stage, to }: CloudMove, event: LedgerEvent): boolean {
  if (event.kind === 'desire') return stage === 'copying' || event.desired === 'stopped';
  if (event.kind === 'started' || event.kind === 'restart') {
    return stage === 'copying' || (stage === 'committed' && !isCloudName(to));
  }
  return event.kind === 'renew';
}

/** Returns the refusal of an ordinary event about a VM that is in a cloud or moving, or null. */
export function refusedByCloud(view: LedgerView, event: LedgerEvent): Decision | null {
  const record = 'vm' in event ? view.vm(event.vm) : undefined;
  const { vm, cloud, cloudMove } = visibleEntry(record) ?? {};
  if (cloudMove !== undefined) {
    return allows(cloudMove, event) ? null
      : refused(record, 'migration/open', `${cloudMove.migration} is open (${cloudMove.stage})`);
  }
  return cloud === undefined ? null : refused(record, 'vm/in-cloud', `${vm} is in ${cloud.cloud}`);
}

export function decideCloud(
  view: LedgerView, event: CloudEvent, circumstances: Circumstances,
): Decision {
  const { proposer } = circumstances;
  const record = view.vm(event.vm);
  if (proposer.role !== 'control') return wrongRole(record, proposer, event, 'control');
  if (event.kind === 'cloud-adopt') return decideAdopt(view, event, circumstances);
  if (event.kind === 'cloud-recover') return decideRecover(view, event, circumstances);
  if (record === undefined || record.entry.phase === 'absent') {
    return refused(record, 'vm/unknown', event.vm);
  }
  const context = { ...circumstances, view, record };
  switch (event.kind) {
    case 'cloud-open':
      return refusedWhilePending({ ...context, event }) ?? decideOpen({ ...context, event });
    case 'cloud-keep': case 'cloud-revoke': case 'cloud-relaunch': case 'cloud-launched':
      return decideLaunch({ ...context, event });
    case 'cloud-recommit': return decideRecommit({ ...context, event });
    case 'cloud-release': return decideRelease({ ...context, event });
    default: return decideStep({ ...context, event });
  }
}

/** It may take the name of a VM that this site has ceded to a recovery: that is a failback. */
function decideAdopt(
  view: LedgerView, event: Of<'cloud-adopt'>, circumstances: Circumstances,
): Decision {
  const old = view.vm(event.vm);
  const { cloud, instance } = event.cloud;
  const known = visibleEntry(old);
  if (known !== null && (known.ceded === undefined || known.protection === undefined)) {
    return known.cloud?.cloud === cloud && known.cloud.instance === instance
      ? repeated(view, old) : refused(old, 'vm/exists', event.vm);
  }
  const twin = view.lookup.select(['cloud'])
    .find((entry) => entry.cloud?.cloud === cloud && entry.cloud.instance === instance);
  if (twin !== undefined) return refused(old, 'vm/exists', `${instance} is ${twin.vm}`);
  const vm = firstRecord(old, event, circumstances, {
    epoch: firstEpochAfter(lastEpochOf(view, event.vm), undefined, view),
    owner: null, diskHolder: null, desired: 'running',
  });
  return refusedName(view, event, circumstances)
    ?? decided(view, old, { vm: { ...vm, entry: { ...vm.entry, cloud: event.cloud } } });
}

/** A cloud is a host with local autonomy in docs/models/VmRecovery.tla. */
function decideRecover(
  view: LedgerView, event: Of<'cloud-recover'>, circumstances: Circumstances,
): Decision {
  const { vm, cloud, protection, point, evidence } = event;
  const old = view.vm(vm);
  if (old?.entry.cloud?.run === cloud.run) return repeated(view, old);
  const refusal = refusedByCloud(view, event) ?? refusedName(view, event, circumstances)
    ?? (old === undefined || old.entry.phase === 'absent' ? null
      : refusedReplacement(view, old, event, circumstances));
  if (refusal !== null) return refusal;
  const epoch = Math.max(event.epoch, lastEpochOf(view, event.vm) + 1);
  const first = firstRecord(old, event, circumstances,
    { epoch, owner: null, diskHolder: null, desired: 'running' });
  const entry = {
    // `recovery` makes the old host save its unreplicated writes before it removes its copy.
    ...first.entry, cloud, formerProtection: protection, recovery: { epoch, point, evidence },
    cause: causeText(event, circumstances.proposer, evidence.statement ?? evidence.kind),
  };
  return decided(view, old,
    { vm: { ...first, entry }, ended: old === undefined ? null : moveAfterEpochChange(old) });
}

/** The same residence for a repeat, and null for a refusal (docs/models/VmCloudLaunch.tla). */
function residenceAfter(event: LaunchEvent, cloud: CloudResidence): CloudResidence | null {
  if (event.kind === 'cloud-relaunch' && cloud.run === event.cloud.run) return cloud;
  if (cloud.run !== event.run) return null;
  const { launch, launchStage, ...rest } = cloud;
  const stage = launch === undefined ? 'kept' : launchStage ?? 'requested';
  const enter = (next: 'kept' | 'revoking'): CloudResidence | null =>
    (stage === 'requested' ? { ...cloud, launchStage: next } : stage === next ? cloud : null);
  switch (event.kind) {
    case 'cloud-keep': return enter('kept');
    case 'cloud-revoke': return enter('revoking');
    case 'cloud-relaunch':
      return stage === 'revoking' && event.cloud.cloud === cloud.cloud
        && event.cloud.launchStage === 'requested' ? event.cloud : null;
    case 'cloud-launched':
      if (launch === undefined) return cloud;
      // A workflow of release 0.2.0 sends no Keep first.
      return stage === 'revoking' ? null
        : { ...rest, instance: event.instance, ...addressesOf(event) };
  }
}

function decideLaunch(context: VmCase<LaunchEvent>): Decision {
  const { view, event, record } = context;
  const cloud = record.entry.cloud === undefined ? null : residenceAfter(event, record.entry.cloud);
  if (cloud === null) {
    return refused(record, 'ownership/refused',
      `another recovery of ${event.vm} has decided otherwise about the launch ${event.run}`);
  }
  return cloud === record.entry.cloud ? repeated(view, record)
    : decided(view, record, { vm: changedRecord(context, { cloud }) });
}

function decideRecommit(context: VmCase<Of<'cloud-recommit'>>): Decision {
  const { view, event: { run, revoked, launch }, record } = context;
  const { cloudMove: move } = record.entry;
  const isCommitted = move?.run === run && move.stage === 'committed';
  if (isCommitted && move.launch === launch) return repeated(view, record);
  return isCommitted && move.launch === revoked
    ? decided(view, record, { vm: changedRecord(context, { cloudMove: { ...move, launch } }) })
    : refused(record, 'ownership/refused', `${run} is not committed to that launch`);
}

function decideRelease(context: VmCase<Of<'cloud-release'>>): Decision {
  const { view, event, record } = context;
  const { vm, epoch, cloud, cloudMove } = record.entry;
  if (epoch !== event.epoch) return wrongEpoch(record, event.epoch);
  if (cloudMove !== undefined) return refused(record, 'migration/open', cloudMove.migration);
  if (cloud === undefined) return refused(record, 'ownership/refused', `${vm} is in no cloud`);
  return decided(view, record, {
    vm: changedRecord(context, { phase: 'absent', cloud: undefined }) });
}

function decideOpen(context: VmCase<Of<'cloud-open'>>): Decision {
  const { view, event: { migration, run, to, repository, epoch }, record } = context;
  const { entry } = record;
  const no = (reason: string): Decision => refused(record, 'ownership/refused', reason);
  if (entry.cloudMove?.run === run) return repeated(view, record);
  if (entry.lastCloudMove?.run === run) return no('that move has ended');
  if (entry.cloudMove !== undefined || entry.phase !== 'owned') {
    return refused(record, 'migration/open', `${(entry.cloudMove ?? entry).migration} is open`);
  }
  if (entry.epoch !== epoch) return wrongEpoch(record, epoch);
  if (entry.cloud?.launch !== undefined) return no(`repeat the recovery of ${entry.vm} first`);
  const from = entry.cloud?.cloud ?? entry.owner;
  if (from === null || entry.site !== undefined) {
    return no(`other sites may take ${entry.vm} over; remove its recovery sites first`);
  }
  if (from === to) return refused(record, 'migration/same-host', `${entry.vm} is in ${to}`);
  if (!isCloudName(from) && !isCloudName(to)) return no('neither end of the move is a cloud');
  const cloudMove: CloudMove =
    { migration, run, from, to, repository, stage: 'copying', desired: entry.desired };
  // The source host takes the move's points as it does those of any protected VM.
  const { vm: id, branch } = stagingBranch(run);
  const protection = isCloudName(from) ? undefined : entry.protection ?? {
    repository, id, branch, rpoMs: null, fencing: 'manual', group: null,
    applicationConsistentEveryMs: null,
  };
  return (isCloudName(to) ? null : refusedHost(context, to))
    ?? decided(view, record, { vm: changedRecord(context, { cloudMove, protection }) });
}

/** Who holds the files of a VM that is in that place. */
const heldIn = (place: CloudMove['to']): Pick<VmEntry, 'owner' | 'diskHolder'> =>
  (isCloudName(place) ? { owner: null, diskHolder: null } : { owner: place, diskHolder: place });

/** The end of a move also ends its staging, and a VM that has left its host is not protected. */
function ending(
  { protection, formerProtection }: VmEntry, run: string, end: 'settled' | 'returned',
): Partial<VmEntry> {
  const isStaging = protection?.id === stagingBranch(run).vm;
  return {
    cloudMove: undefined, lastCloudMove: { run, end },
    protection: isStaging || end === 'settled' ? undefined : protection,
    formerProtection: isStaging || end === 'returned' ? formerProtection
      : protection ?? formerProtection,
  };
}

/** The change that a step makes; null if the move's stage does not allow it. */
function effectOf(event: StepEvent, entry: VmEntry, move: CloudMove): Partial<VmEntry> | null {
  const { run, from, to, stage, desired } = move;
  const enter = (next: CloudMove['stage'], more?: Partial<CloudMove>) =>
    ({ cloudMove: { ...move, stage: next, ...more } });
  const returned = ending(entry, run, 'returned');
  switch (event.kind) {
    case 'cloud-stop':
      return stage !== 'copying' ? null : {
        ...enter('stopping', event.isSourceMarked && { isSourceMarked: true }), desired: 'stopped',
      };
    case 'cloud-commit':
      if (stage !== 'stopping' || isCloudName(to) !== (event.launch !== undefined)) return null;
      return isCloudName(to) ? enter('committed', { launch: event.launch }) : {
        ...enter('committed'), ...heldIn(to), desired: 'running', spec: event.spec ?? entry.spec };
    case 'cloud-settle': {
      const cloud = event.cloud ?? undefined;
      if (stage !== 'committed' || cloud?.cloud !== (isCloudName(to) ? to : undefined)) return null;
      return {
        ...ending(entry, run, 'settled'), ...heldIn(to), cloud,
        ...(cloud && { desired: 'running' }),
      };
    }
    case 'cloud-abort':
      if (stage === 'committed') return { ...enter('revoking'), desired: 'stopped' };
      return stage === 'copying' ? returned : { ...returned, desired };
    case 'cloud-return':
      return stage === 'revoking' ? { ...returned, ...heldIn(from), desired } : null;
  }
}

/** Whether the entry already shows the effect of that step. */
function isRepeat({ kind, run }: StepEvent, { cloudMove, lastCloudMove }: VmEntry): boolean {
  const state = cloudMove?.run === run ? cloudMove.stage
    : lastCloudMove?.run === run ? lastCloudMove.end : 'unknown';
  return {
    'cloud-stop': ['stopping'], 'cloud-commit': ['committed'], 'cloud-settle': ['settled'],
    'cloud-abort': ['revoking', 'returned'], 'cloud-return': ['returned'],
  }[kind].includes(state);
}

function decideStep(context: VmCase<StepEvent>): Decision {
  const { view, event, record, now } = context;
  if (isRepeat(event, record.entry)) return repeated(view, record);
  const { cloudMove: move } = record.entry;
  const effect = move?.run === event.run ? effectOf(event, record.entry, move) : null;
  if (move === undefined || effect === null) {
    return refused(record, 'ownership/refused',
      `${event.kind} does not fit the move: ${move?.run === event.run ? move.stage : 'not open'}`);
  }
  if (event.kind !== 'cloud-commit' && event.kind !== 'cloud-return') {
    return decided(view, record, { vm: changedRecord(context, effect) });
  }
  const { epoch, rest } = nextEpoch(record, 'commit');
  const reason = 'fence' in event ? `fenced: ${event.fence}` : undefined;
  return decided(view, record, {
    vm: changedRecord(context, { ...effect, epoch }, rest, reason), lease: leaseFrom(event.vm, now),
  });
}
