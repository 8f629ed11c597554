/** Moves each member on by what has happened to it. Pure. */
import type { FailureCode } from '../../../contracts/failures.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { Member } from '../../../contracts/pools/pool.ts';
import { doubtMsMax, entryOfMember, type Draft, type Observation } from './observation.ts';

const backoffMs = { first: 30_000, most: 600_000 };
/** After a migration or a restart of its runner, a healthy guest is `starting` for a moment. */
const uncheckedMsMax = 10_000;
/** A reboot stops a VM for a while, and a runner that restarts is silent. */
const absenceMsMax = 120_000;
const creationMsMax = 3_600_000;
/** Other failures of a creation, such as a full host, say nothing about the template. */
const templateFaults: readonly FailureCode[] =
  ['input/invalid', 'vm/image-refused', 'vm/start-failed', 'preflight/boot-file'];

interface Condition {
  readonly kind: 'healthy' | 'unknown' | 'booting' | 'unhealthy' | 'stopped' | 'lost';
  readonly detail: string;
}

export function conditionOf(seen: Observation, member: Member): Condition {
  const entry = entryOfMember(seen, member);
  if (entry === undefined) return { kind: 'booting', detail: 'it is being created' };
  if (seen.silentHosts.has(entry.owner)) {
    const kind = seen.areMostHostsSilent ? 'unknown' : 'lost';
    return { kind, detail: `its host ${entry.owner} is silent` };
  }
  if (entry.desired === 'stopped') return { kind: 'stopped', detail: 'it is stopped' };
  if (entry.phase === 'owned' && entry.lastStarted !== entry.epoch) {
    return { kind: 'booting', detail: 'it has not started' };
  }
  if (entry.spec.health === undefined) return { kind: 'healthy', detail: '' };
  const { state = 'unknown', detail = '', sinceMs } = seen.health.get(member.vm) ?? {};
  if (state !== 'starting') return { kind: state, detail };
  return { kind: seen.nowMs - (sinceMs ?? 0) > uncheckedMsMax ? 'booting' : 'unknown', detail };
}

const isLate = (draft: Draft, member: Member): boolean => draft.ageOf(member)
  > doubtMsMax + (entryOfMember(draft.seen, member)?.spec.health?.startDelay ?? 0);

/** Whether waiting for the member is pointless. A guest in a boot loop is never unhealthy. */
export function hasFailed(draft: Draft, member: Member): boolean {
  const { kind } = conditionOf(draft.seen, member);
  return kind === 'unhealthy' || (kind === 'booting' && isLate(draft, member))
    || ((kind === 'stopped' || kind === 'lost') && draft.ageOf(member) >= absenceMsMax);
}

/** Rolls back if the member has a revision that is still on trial. Returns whether it did. */
function rejectRevision(draft: Draft, { vm, revision }: Member, detail: string): boolean {
  const { provenRevision, revision: current } = draft.state;
  if (revision !== current || provenRevision === null || revision === provenRevision) return false;
  const reason = `${vm} failed: ${detail}`;
  draft.set({ rejected: { revision, reason }, revision: provenRevision, backoff: null });
  draft.note(`rolling back to revision ${provenRevision}`);
  return true;
}

function noteFailedStart(draft: Draft, member: Member, detail: string, blamesTemplate: boolean) {
  const { state: { backoff, revision }, seen: { nowMs } } = draft;
  if (member.revision !== revision) return;
  if (blamesTemplate && rejectRevision(draft, member, detail)) return;
  // Members that were created together count once.
  if (backoff !== null && nowMs < backoff.untilMs) return;
  const count = backoff?.count ?? 0;
  draft.set({ backoff: {
    count: count + 1, reason: `${member.vm} failed: ${detail}`,
    untilMs: nowMs + Math.min(backoffMs.most, backoffMs.first * 2 ** count),
  } });
}

function followCreation(draft: Draft, member: Member, entry: VmEntry | undefined): void {
  const run = draft.seen.runs.get(member.vm) ?? 'absent';
  if (run === 'running') {
    if (draft.ageOf(member) < creationMsMax) return;
    draft.report(`creating ${member.vm} has taken over an hour; see \`novacron task list\``);
  } else if (typeof run === 'object') {
    const detail = `${run.message}: ${run.detail}`;
    if (entry === undefined) draft.drop(member, `was not created: ${detail}`);
    else draft.enter(member, 'deleting', `was not created: ${detail}`);
    noteFailedStart(draft, member, detail, templateFaults.includes(run.code));
  } else if (entry !== undefined) draft.enter(member, 'starting');
  else if (run === 'completed' || member.revision !== draft.state.revision
    || draft.seen.pool.mode === 'deleting') draft.drop(member, 'has left the pool');
}

function followHealth(draft: Draft, member: Member): void {
  const [{ vm, phase }, { kind, detail }] = [member, conditionOf(draft.seen, member)];
  const { nowMs } = draft.seen;
  const unknownSinceMs =
    phase === 'serving' && kind === 'unknown' ? member.unknownSinceMs ?? nowMs : undefined;
  draft.change(member, { unknownSinceMs });
  if (nowMs - (unknownSinceMs ?? nowMs) >= doubtMsMax) {
    draft.report(`the health of ${vm} is unknown: ${detail}`);
  }
  if (kind === 'healthy') {
    if (phase === 'starting') draft.set({ backoff: null });
    if (phase !== 'serving') draft.enter(member, 'serving', 'serves');
  } else if (phase === 'serving') {
    if (kind !== 'unknown') draft.enter(member, 'failing', `does not serve: ${detail}`);
    if (kind === 'unhealthy') rejectRevision(draft, member, detail);
  } else if (!hasFailed(draft, member)) {
    // An image that cannot be checked is no better than one that fails.
    if (!isLate(draft, member) || rejectRevision(draft, member, detail)) return;
    draft.report(`${vm} does not serve: ${detail}; see \`novacron why ${vm}\``);
  } else if (draft.seen.pool.mode === 'active') {
    if (phase === 'starting') {
      draft.enter(member, 'deleting', `never served: ${detail}`);
      noteFailedStart(draft, member, detail, kind !== 'lost');
    } else if (kind !== 'lost') rejectRevision(draft, member, detail);
  }
}

function followRemoval(draft: Draft, member: Member, { owner }: VmEntry): void {
  const [{ vm, phase, failedWith }, run] = [member, draft.seen.runs.get(member.vm)];
  if (draft.seen.silentHosts.has(owner)) {
    draft.report(`${vm} cannot be deleted until its host ${owner} returns`);
    return;
  }
  if (failedWith !== undefined) draft.report(`${vm} cannot be deleted (${failedWith})`);
  if (run === 'completed') draft.enter(member, 'deleting');
  const pauseMs = failedWith === undefined ? backoffMs.first : backoffMs.most;
  if (typeof run !== 'object' || draft.ageOf(member) < pauseMs) return;
  if (run.code !== 'migration/open') draft.change(member, { failedWith: run.code });
  // The time is part of the run's id, so this starts another.
  draft.enter(member, phase, `was not removed: ${run.message}: ${run.detail}`);
}

export function followMember(draft: Draft, member: Member): void {
  const { seen, state } = draft;
  const entry = entryOfMember(seen, member);
  if (entry !== undefined) {
    const address = entry.spec.nics[0]?.address?.split('/')[0];
    draft.change(member, { createdAtMs: entry.createdAtMs ?? 0, ...address && { address } });
  }
  if (member.phase === 'creating') followCreation(draft, member, entry);
  else if (entry === undefined) {
    // Its files go after its entry, and a successor of the same name must wait for that.
    if (seen.runs.get(member.vm) === 'running') return;
    draft.drop(member, member.phase === 'deleting' ? 'is deleted' : 'has left the pool');
  } else if (entry.owner === null || entry.ceded !== undefined) {
    draft.drop(member, 'has left the pool: no host of this cluster has it');
  } else if (member.phase === 'draining') {
    const isDrained = seen.nowMs >= (state.dns.drainedAtMs[member.token] ?? Infinity);
    if (isDrained && seen.pool.mode !== 'paused') draft.enter(member, 'stopping');
  } else if (member.phase === 'stopping' || member.phase === 'deleting') {
    followRemoval(draft, member, entry);
  } else followHealth(draft, member);
}
