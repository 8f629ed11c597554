/**
 * Recovers from message loss. Each member periodically sends its status. All others resend the
 * small messages that it lacks; one member, chosen in rotation, resends requests and states.
 * Nothing else is ever sent twice.
 */
import { isMember, memberOfClient } from './certificates.ts';
import { checkpointVote } from './checkpoints.ts';
import { provenState } from './durable-entries.ts';
import { primaryOf } from './eras.ts';
import { pbftLimits } from './limits.ts';
import type { Status } from './messages.ts';
import { statusText } from './messages.ts';
import { isPrimary, isWaiting } from './proposals.ts';
import type { Member, Slot } from './state.ts';
import { send, sendToAll } from './state.ts';

export function tellStatus(member: Member, nowMs: number): void {
  const { state, settings, self, signatures, memberCount } = member;
  if (nowMs < state.statusAtMs) return;
  state.statusAtMs = nowMs + settings.statusEveryMs;
  state.asks = (state.asks + 1) % memberCount;
  if (state.asks === self) state.asks = (state.asks + 1) % memberCount;
  const said = {
    view: state.view, changing: state.leaving !== null, executed: state.executed,
    stable: state.stable.sequence, asks: state.asks,
  };
  sendToAll(member, {
    kind: 'status', ...said, member: self, signature: signatures.sign(statusText(said)),
  });
  repeatRequests(member, nowMs);
}

/** Own requests go to everybody, others' to the primary, in case that only it has missed them. */
function repeatRequests(member: Member, nowMs: number): void {
  const { state, settings, self, memberCount } = member;
  for (const pending of state.pending) {
    if (pending === undefined || !isWaiting(member, pending.request)) continue;
    if (nowMs - pending.sinceMs < settings.statusEveryMs) continue;
    const message = { kind: 'request', request: pending.request } as const;
    if (memberOfClient(pending.request.client, memberCount) === self) sendToAll(member, message);
    else if (!isPrimary(member)) send(member, primaryOf(state.view, member), message);
  }
}

export function receiveStatus(member: Member, status: Status): void {
  const { signatures, self, memberCount } = member;
  if (!isMember(status.member, memberCount)) return;
  if (!signatures.verifies(status.member, statusText(status), status.signature)) return;
  repeatView(member, status);
  repeatVotes(member, status);
  repeatCheckpointVotes(member, status);
  if (status.asks === self) {
    repeatStable(member, status);
    repeatDecided(member, status);
  }
}

function repeatView(member: Member, status: Status): void {
  const { state } = member;
  const behind = status.view < state.view || (status.view === state.view && status.changing);
  if (!behind) return;
  const message = state.leaving ?? state.opening;
  if (message !== null) send(member, status.member, message);
}

/** Votes of the view in which both are, for the first sequences that the other lacks. */
function repeatVotes(member: Member, status: Status): void {
  const { state, self } = member;
  if (state.leaving !== null || status.changing || status.view !== state.view) return;
  const from = Math.max(status.executed, state.base.certificate.sequence) + 1;
  for (let sequence = from; sequence < from + pbftLimits.catchUpCountMax; sequence += 1) {
    const slot = state.slots.get(sequence);
    if (slot?.proposal == null) continue;
    const prepare = slot.prepares[self];
    if (primaryOf(state.view, member) === self) repeatProposal(member, slot, status);
    else if (prepare !== undefined) send(member, status.member, prepare);
    const commit = slot.commits[self];
    if (commit !== undefined) send(member, status.member, commit);
  }
}

function repeatProposal(member: Member, { sequence, proposal, prepares }: Slot, to: Status): void {
  const { view } = member.state;
  const signature = prepares[member.self]?.signature;
  if (proposal === null || signature === undefined) return;
  const { request } = proposal;
  send(member, to.member, { kind: 'pre-prepare', view, sequence, request, signature });
}

/** Own checkpoints that the other does not know to be stable: there is a window full at most. */
function repeatCheckpointVotes(member: Member, status: Status): void {
  for (const [sequence, { checkpoint }] of member.state.snapshots) {
    if (sequence > status.stable) send(member, status.member, checkpointVote(member, checkpoint));
  }
}

/** Votes speak for themselves, so that those of others can be passed on. */
function repeatStable(member: Member, status: Status): void {
  const { stable, base } = member.state;
  if (status.executed < base.certificate.sequence) {
    send(member, status.member, { kind: 'state', ...provenState(member) });
    return;
  }
  if (status.stable >= stable.sequence) return;
  const { signatures, ...checkpoint } = stable;
  for (const signed of signatures) {
    send(member, status.member, { kind: 'checkpoint', ...checkpoint, ...signed });
  }
}

function repeatDecided(member: Member, status: Status): void {
  const { state } = member;
  const from = Math.max(status.executed, state.base.certificate.sequence) + 1;
  for (let sequence = from; sequence < from + pbftLimits.catchUpCountMax; sequence += 1) {
    const decided = state.slots.get(sequence)?.decided ?? null;
    if (decided !== null) send(member, status.member, { kind: 'decided', ...decided });
  }
}
