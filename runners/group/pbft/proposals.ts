/** Pending requests: their queue, the primary's proposals and a backup's acceptance. */
import { isRequest, memberOfClient } from './certificates.ts';
import { record, voteFor } from './durable-entries.ts';
import { primaryOf } from './eras.ts';
import type { PrePrepare, Request, Vote } from './messages.ts';
import { ballotText, nullRequest, requestDigest } from './messages.ts';
import type { Member, Pending } from './state.ts';
import { isEraAwaited, isOpen, report, sendToAll, slotOf } from './state.ts';
import { advance } from './votes.ts';

/** Not executed yet, as far as this member has come. */
export const isWaiting = ({ state }: Member, { client, number }: Request): boolean =>
  number > (state.lastNumbers[client] ?? 0);

export const isPrimary = (member: Member): boolean =>
  member.state.leaving === null && primaryOf(member.state.view, member) === member.self;

/** A request from its client or from a member that waits for it; the newest of a client counts. */
export function receiveRequest(member: Member, request: Request, nowMs: number): void {
  const { state } = member;
  const known = state.pending[request.client];
  if (known !== undefined && known.request.number >= request.number) return;
  if (!isWaiting(member, request) || !isRequest(request, member)) return;
  const pending: Pending = { request, sinceMs: nowMs, proposedIn: null };
  state.pending[request.client] = pending;
  if (memberOfClient(request.client, member.memberCount) === member.self) {
    sendToAll(member, { kind: 'request', request });
  }
  if (isPrimary(member)) proposeRequest(member, pending);
}

/** Proposes what waits, as far as the window reaches. */
export function proposePending(member: Member): void {
  if (!isPrimary(member)) return;
  for (const pending of member.state.pending) {
    if (pending !== undefined && isWaiting(member, pending.request)) {
      proposeRequest(member, pending);
    }
  }
  // Nobody should have to ask for something so that the next voters may begin.
  while (isEraAwaited(member) && propose(member, nullRequest)) ;
}

function proposeRequest(member: Member, pending: Pending): void {
  const { view } = member.state;
  if (pending.proposedIn !== view && propose(member, pending.request)) pending.proposedIn = view;
}

/** False when the window is full. */
function propose(member: Member, request: Request | null): boolean {
  const { state, signatures } = member;
  const { view } = state;
  const sequence = Math.max(state.nextSequence, state.stable.sequence + 1);
  if (!isOpen(member, sequence)) return false;
  const digest = requestDigest(request, signatures);
  const { signature } = voteFor(member, { phase: 'prepare', view, sequence, digest });
  record(member, { kind: 'accepted', view, sequence, request, signature });
  sendToAll(member, { kind: 'pre-prepare', view, sequence, request, signature });
  advance(member, slotOf(state, sequence));
  return true;
}

/** A backup votes for the first valid proposal of the primary for a sequence, and for no other. */
export function receivePrePrepare(member: Member, proposed: PrePrepare): void {
  const { state, signatures, self } = member;
  const { view, sequence, request, signature } = proposed;
  const primary = primaryOf(view, member);
  if (view !== state.view || state.leaving !== null || primary === self) return;
  if (!isOpen(member, sequence)) return;
  const slot = slotOf(state, sequence);
  const digest = requestDigest(request, signatures);
  if (slot.proposal?.digest === digest) return;
  const vote: Vote = {
    kind: 'vote', phase: 'prepare', view, sequence, digest, member: primary, signature,
  };
  if (!signatures.verifies(primary, ballotText(vote), signature)) return;
  const first = slot.prepares[primary];
  if (first !== undefined && first.digest !== digest) {
    report(member, { kind: 'contradiction', votes: [first, vote] });
    return;
  }
  if (slot.proposal !== null) return;
  if (request === null ? !isEraAwaited(member) : !isRequest(request, member)) return;
  record(member, { kind: 'accepted', view, sequence, request, signature });
  sendToAll(member, voteFor(member, { phase: 'prepare', view, sequence, digest }));
  advance(member, slot);
}
