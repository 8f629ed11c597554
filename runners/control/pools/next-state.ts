/** The decisions of one pass over a pool: its revision, its size, and who comes and goes. Pure. */
import { heartbeatMsOf, inPhase, poolLabel, stayingOf } from '../../../contracts/pools/pool.ts';
import type { Member, PoolState } from '../../../contracts/pools/pool.ts';
import { slotOf } from '../../../lib/templates/pool-member.ts';
import { conditionOf, followMember, hasFailed } from './member-phases.ts';
import { doubtMsMax, Draft, entryOfMember, msOf } from './observation.ts';
import type { Observation, Room } from './observation.ts';
import { nextSize } from './size-rule.ts';

/** Each copies an image. */
const creationCountMax = 10;
/** A sample covers 20 s and is up to as old, so an earlier one would include the boot. */
const sampledAfterMs = 40_000;

function chooseRevision(draft: Draft): void {
  const { seen: { pool, wanted }, state: before } = draft;
  if (pool.generation !== before.generation) draft.set({ backoff: null });
  const id = 'id' in wanted ? wanted.id : null;
  if (pool.retryCount !== before.retryCount || (id !== null && id !== before.rejected?.revision)) {
    draft.set({ rejected: null });
  }
  const revision = id === null || draft.state.rejected !== null ? before.provenRevision : id;
  draft.set({ revision, generation: pool.generation, retryCount: pool.retryCount });
  if (revision !== null && before.revision !== null && revision !== before.revision) {
    draft.note(`updating to revision ${revision}`);
  }
}

/** `gap` says what is missing. */
function measure(draft: Draft): { total: number; count: number; gap: string | null } {
  const { seen: { pool, queried, cpuPercent }, state: { members } } = draft;
  if (pool.settings.cpu === undefined) {
    return typeof queried === 'string' ? { total: 0, count: 0, gap: queried }
      : { total: queried, count: Math.max(1, inPhase(members, 'serving').length), gap: null };
  }
  const expected = inPhase(members, 'serving', 'failing');
  const measured = expected.filter((one) =>
    draft.isWarm(one) && draft.ageOf(one) >= sampledAfterMs && cpuPercent.has(one.vm));
  const missing = expected.find((one) => !measured.includes(one));
  return {
    // QEMU's other threads can take a VM above 100 %.
    total: measured.reduce((sum, { vm }) => sum + Math.min(100, cpuPercent.get(vm)!), 0),
    count: measured.length,
    gap: missing ? `${missing.vm} has no CPU sample` : expected[0] ? null : 'no member serves',
  };
}

function chooseSize(draft: Draft): void {
  const { seen: { pool: { settings, mode }, nowMs }, state: before } = draft;
  const { min, max, cpu, perMember, shrinkAfter } = settings;
  const { total, count, gap } = measure(draft);
  const load = count === 0 ? null : Number(Math.min(1e300, total / count).toPrecision(3));
  // The time without passes is missing data too, and a member that drains still takes some load.
  const isComplete = gap === null
    && nowMs - before.checkedAtMs < 2 * heartbeatMsOf(before) + msOf(settings.every)
    && (cpu === undefined || inPhase(before.members, 'draining').length === 0);
  const { size, demands } = nextSize(
    { min, max, target: cpu ?? perMember ?? 1, shrinkAfterMs: msOf(shrinkAfter) },
    before, { total, isComplete }, nowMs);
  const isExcused = min === max || (cpu !== undefined
    && stayingOf(before.members).some((one) => !draft.isWarm(one)));
  const loadMissingSinceMs = gap === null || isExcused ? null : before.loadMissingSinceMs ?? nowMs;
  draft.set({ size, demands, load, loadMissingSinceMs });
  if (size !== before.size && mode === 'active') {
    draft.note(`${size > before.size ? 'growing' : 'shrinking'} from ${before.size} to ${size}${
      load === null ? '' : ` at a load of ${load}${cpu === undefined ? '' : ' %'} per member`}`);
  }
  if (nowMs - (loadMissingSinceMs ?? nowMs) >= doubtMsMax) {
    draft.report(`its load is unknown, so it does not shrink: ${gap}`);
  }
}

const hasPassedLast = ({ seen }: Draft, member: Member): boolean =>
  conditionOf(seen, member).kind === 'healthy'
  && (seen.health.get(member.vm)?.failingSinceMs ?? null) === null;

const isTrusted = (draft: Draft, member: Member): boolean =>
  draft.isWarm(member) && hasPassedLast(draft, member);

/** One on a silent host may stay for weeks, and must not hold up the others. */
const hasLeavers = ({ state, seen }: Draft): boolean =>
  inPhase(state.members, 'draining', 'stopping', 'deleting')
    .some((one) => !seen.silentHosts.has(entryOfMember(seen, one)?.owner ?? null));

/** When most members fail, the cause may lie elsewhere. So each then waits for a good successor. */
function removeFailed(draft: Draft, hasLeft: boolean): void {
  const { members, backoff } = draft.state;
  const failing = inPhase(members, 'failing');
  // Verdicts arrive over some seconds, so members that have only begun to fail count too.
  const sound = inPhase(members, 'serving').filter((one) => hasPassedLast(draft, one));
  const isWidespread = 2 * sound.length < inPhase(members, 'serving', 'failing').length;
  const isWaiting = backoff !== null || hasLeavers(draft) || hasLeft
    || inPhase(members, 'creating', 'starting').length > 0;
  const failed = failing.filter((one) => hasFailed(draft, one));
  for (const member of isWidespread ? failed.slice(0, isWaiting ? 0 : 1) : failed) {
    draft.enter(member, 'deleting', 'is being replaced');
    draft.set({ replacedCount: draft.state.replacedCount + 1 });
  }
}

/** Keeps the best members. In an update, a new one takes a place only once it is trusted. */
function removeSurplus(draft: Draft): void {
  const { members, size, revision, dns } = draft.state;
  const isOutdated = (one: Member): number => Number(one.revision !== revision);
  for (const member of inPhase(members, 'starting').filter(isOutdated)) {
    draft.enter(member, 'deleting', 'is outdated before it has served');
  }
  // Clients may not know of the newest members.
  if (dns.problem !== null) return;
  const running = inPhase(draft.state.members, 'starting', 'serving', 'failing');
  const isUpdating = running.some(isOutdated);
  const worth = (one: Member): number =>
    Number(isTrusted(draft, one)) + Number(one.phase === 'serving');
  const ranked = running.filter((one) => !isUpdating || isOutdated(one) || isTrusted(draft, one))
    .toSorted((a, b) =>
      worth(b) - worth(a) || isOutdated(a) - isOutdated(b) || slotOf(a.vm) - slotOf(b.vm));
  for (const member of ranked.slice(size)) {
    draft.enter(member, 'draining', `drains: it is ${isOutdated(member) ? 'outdated' : 'surplus'}`);
  }
}

function proveRevision(draft: Draft): void {
  const { members, revision, provenRevision } = draft.state;
  const staying = stayingOf(members);
  const good = staying.filter((one) => one.revision === revision && isTrusted(draft, one));
  if (revision === provenRevision || good.length === 0) return;
  if (provenRevision !== null && good.length < staying.length) return;
  draft.set({ provenRevision: revision });
  if (provenRevision !== null) draft.note(`updated to revision ${revision}`);
}

/** How many members to create now. An update adds one, which makes an outdated one surplus. */
function countToCreate(draft: Draft): number {
  const { members, size, revision, backoff } = draft.state;
  const staying = stayingOf(members);
  const isUpdating = staying.some((one) => one.revision !== revision);
  const pendingCount = inPhase(members, 'creating', 'starting').length;
  const takesNext = isUpdating && staying.length === size && !hasLeavers(draft)
    && staying.every((one) => one.revision !== revision || isTrusted(draft, one));
  const count = takesNext ? 1 : size - staying.length;
  if (count <= 0 && pendingCount === 0 && !isUpdating) draft.set({ backoff: null });
  if (backoff === null) {
    return Math.min(count, creationCountMax - inPhase(members, 'creating').length);
  }
  return draft.seen.nowMs < backoff.untilMs || pendingCount > 0 ? 0 : Math.min(1, count);
}

function reportProblems(draft: Draft): void {
  const { seen, seen: { pool, wanted }, state: { members, rejected, backoff } } = draft;
  if ('problem' in wanted) draft.report(wanted.problem);
  if (backoff !== null) draft.report(`${backoff.reason}; it keeps trying`);
  if (rejected !== null && members.every(({ revision }) => revision !== rejected.revision)) {
    draft.report(`its update was rolled back, because ${rejected.reason}; correct the template, `
      + `or run \`novacron pool retry ${pool.name}\``);
  }
  const own = new Set(members.map((one) => entryOfMember(seen, one)));
  for (const { vm } of [...seen.entries.values()].filter((entry) => !own.has(entry))) {
    draft.report(`${vm} has the pool's label but is no member; delete it, or keep it with `
      + `\`novacron vm label ${vm} ${poolLabel}-\``);
  }
}

/** Returns the next state without new members, and how many of those it needs. */
export function decide(seen: Observation, before: PoolState): { draft: Draft; count: number } {
  const [draft, { mode }] = [new Draft(seen, { ...before, problems: [] }), seen.pool];
  chooseRevision(draft);
  for (const member of before.members) followMember(draft, member);
  if (mode === 'deleting') {
    draft.set({ size: 0 });
    for (const member of inPhase(draft.state.members, 'starting', 'serving', 'failing')) {
      draft.enter(member, 'draining', 'drains: the pool is being deleted');
    }
  } else chooseSize(draft);
  const mayAct = mode === 'active' && draft.state.revision !== null;
  if (mayAct) {
    // Under a full quota, the successor of a member that has just left is yet to be created.
    removeFailed(draft, draft.state.members.length < before.members.length);
    removeSurplus(draft);
    proveRevision(draft);
  }
  for (const member of inPhase(draft.state.members, 'stopping', 'deleting')) {
    if (member.phase === 'deleting' && seen.runs.get(member.vm) === 'running') continue;
    // Somebody values its data.
    if (entryOfMember(seen, member)?.protection) draft.drop(member, 'is protected, so it is kept');
  }
  const count = mayAct ? Math.max(0, countToCreate(draft)) : 0;
  if (mode !== 'deleting') reportProblems(draft);
  draft.set({ checkedAtMs: seen.nowMs });
  return { draft, count };
}

export function addMembers(
  draft: Draft, count: number, { names, limit }: Room, newToken: () => string,
): void {
  const [revision, sinceMs] = [draft.state.revision!, draft.seen.nowMs];
  for (const vm of names.slice(0, count)) {
    const member: Member = { vm, token: newToken(), revision, phase: 'creating', sinceMs };
    draft.set({ members: [...draft.state.members, member] });
    draft.note(`${vm} is being created`);
  }
  if (names.length >= count || hasLeavers(draft)) return;
  const purpose = stayingOf(draft.state.members).length < draft.state.size
    ? `it cannot grow to ${draft.state.size}` : 'its update needs room for one more member';
  draft.report(`${purpose}: ${limit}`);
}
