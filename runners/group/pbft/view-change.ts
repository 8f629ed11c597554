/** Leaving a view whose primary does not deliver, and entering the next one. */
import { faultyMax, isViewChange } from './certificates.ts';
import { forgetOld } from './checkpoints.ts';
import { record, voteFor } from './durable-entries.ts';
import { eraNumber, eraOfView, primaryOf } from './eras.ts';
import { pbftLimits } from './limits.ts';
import type { NewView, Request, ViewChange } from './messages.ts';
import { newViewText, requestDigest, viewChangeText } from './messages.ts';
import { isNewView, planNewView, quorumIn } from './new-view.ts';
import { isWaiting } from './proposals.ts';
import type { Member } from './state.ts';
import { isEraAwaited, isVoter, report, sendToAll } from './state.ts';
import { advance } from './votes.ts';

/** For a checkpoint as a multiple of that for a request. */
const checkpointTimeout = 4;

/** Timeout for a primary: doubles for each view in which nothing was executed. */
export const timeoutMs = ({ state, settings }: Member): number =>
  settings.requestTimeoutMs
  * 2 ** Math.min(state.view - state.usefulView, pbftLimits.timeoutDoublingsMax);

/** Leaves when a request has waited too long, or when a quorum waits in vain for the next view. */
export function judgePrimary(member: Member, nowMs: number): void {
  const { state } = member;
  if (!isVoter(member, state.stable.sequence + 1)) return;
  if (state.leaving !== null) {
    noticeQuorum(member, nowMs);
    const { quorumLeftAtMs } = state;
    const late = quorumLeftAtMs !== null && nowMs - quorumLeftAtMs > timeoutMs(member);
    if (late) leaveFor(member, state.view + 1, nowMs);
    return;
  }
  // What waits behind the end of an era can't be executed before.
  if (isEraAwaited(member)) {
    for (const pending of state.pending) if (pending !== undefined) pending.sinceMs = nowMs;
  }
  const isLate = state.pending.some((pending) => pending !== undefined
    && isWaiting(member, pending.request) && nowMs - pending.sinceMs > timeoutMs(member));
  if (isLate || isStalled(member, nowMs)) leaveFor(member, state.view + 1, nowMs);
}

/** On the way to another era each checkpoint is due: many requests, which take longer than one. */
function isStalled(member: Member, nowMs: number): boolean {
  const { state } = member;
  const { view, stall, stable: { sequence: stable } } = state;
  if (!isEraAwaited(member)) state.stall = null;
  else if (stall === null || stall.view !== view || stall.stable !== stable) {
    state.stall = { view, stable, sinceMs: nowMs };
  } else return nowMs - stall.sinceMs > checkpointTimeout * timeoutMs(member);
  return false;
}

/** Stops voting in all views below `view`, for good, and says what may have been decided there. */
function leaveFor(member: Member, view: number, nowMs: number): void {
  const { state, self, signatures } = member;
  const prepared = [...state.slots.values()]
    .filter(({ sequence }) => sequence > state.stable.sequence)
    .flatMap((slot) => (slot.prepared === null ? [] : [slot.prepared]))
    .toSorted((a, b) => a.certificate.sequence - b.certificate.sequence);
  const claim = { view, stable: state.stable, prepared };
  const viewChange: ViewChange = {
    kind: 'view-change', ...claim, member: self,
    signature: signatures.sign(viewChangeText(claim)),
  };
  record(member, { kind: 'left', viewChange });
  sendToAll(member, viewChange);
  report(member, { kind: 'view-left', view });
  noticeQuorum(member, nowMs);
  openView(member, nowMs);
}

/** The next primary has its time from when it could have known. */
function noticeQuorum(member: Member, nowMs: number): void {
  const { state } = member;
  if (state.leaving === null || state.quorumLeftAtMs !== null) return;
  const left = state.viewChanges.filter((one) => one !== undefined && one.view >= state.view);
  if (left.length >= quorumIn(state.view, member)) state.quorumLeftAtMs = nowMs;
}

export function receiveViewChange(member: Member, change: ViewChange, nowMs: number): void {
  const { state, settings } = member;
  if (change.view < state.view || (change.view === state.view && state.leaving === null)) return;
  if (change.view <= (state.viewChanges[change.member]?.view ?? 0)) return;
  // Nobody joins views of an era that begins at a checkpoint which it does not know.
  if (eraNumber(change.view) !== eraNumber(state.view)) return;
  if (!isViewChange(change, settings.windowSize, member)) return;
  state.viewChanges[change.member] = change;
  // At least one of f+1 is honest, and has its reason: its time-out is not waited for again.
  const views = state.viewChanges.map((one) => one?.view ?? 0).toSorted((a, b) => b - a);
  const { voters } = eraOfView(state.view, member);
  const joined = views[faultyMax(voters.length)] ?? 0;
  if (joined > state.view) leaveFor(member, joined, nowMs);
  noticeQuorum(member, nowMs);
  openView(member, nowMs);
}

/** As the next primary: opens the view when a quorum has left for it. */
function openView(member: Member, nowMs: number): void {
  const { state, self, signatures } = member;
  const { view } = state;
  if (state.leaving === null || primaryOf(view, member) !== self) return;
  const viewChanges = state.viewChanges.flatMap((one) => (one?.view === view ? [one] : []))
    .slice(0, quorumIn(view, member));
  if (viewChanges.length < quorumIn(view, member)) return;
  const { stable, requests } = planNewView(viewChanges);
  const votes = requests.map((request, index) => voteFor(member, {
    phase: 'prepare', view, sequence: stable.sequence + 1 + index,
    digest: requestDigest(request, signatures),
  }).signature);
  const signature = signatures.sign(newViewText({ view, viewChanges, votes }));
  const newView: NewView = { kind: 'new-view', view, viewChanges, votes, signature };
  sendToAll(member, newView);
  enter(member, newView, nowMs);
}

export function receiveNewView(member: Member, newView: NewView, nowMs: number): void {
  const { state, self } = member;
  const { view } = newView;
  if (view < state.view || (view === state.view && state.leaving === null)) return;
  if (primaryOf(view, member) === self) return;
  if (!isNewView(newView, member.settings.windowSize, member)) return;
  enter(member, newView, nowMs);
}

function enter(member: Member, newView: NewView, nowMs: number): void {
  const { state } = member;
  record(member, { kind: 'entered', newView });
  const open = [...state.slots.values()].filter(({ proposal }) => proposal !== null);
  const { stable, requests } = planNewView(newView.viewChanges);
  report(member, {
    kind: 'view-entered', view: state.view, stable: stable.sequence,
    digests: requests.map((request) => requestDigest(request, member.signatures)),
  });
  forgetOld(member);
  for (const pending of state.pending) if (pending !== undefined) pending.sinceMs = nowMs;
  for (const slot of open) {
    markProposed(member, slot.proposal?.request ?? null);
    const own = slot.prepares[member.self];
    if (own !== undefined && primaryOf(state.view, member) !== member.self) {
      sendToAll(member, own);
    }
    advance(member, slot);
  }
}

function markProposed({ state }: Member, request: Request | null): void {
  const pending = request === null ? undefined : state.pending[request.client];
  if (pending?.request.number === request?.number && pending !== undefined) {
    pending.proposedIn = state.view;
  }
}
