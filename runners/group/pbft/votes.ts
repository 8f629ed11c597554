/** Votes in the present view: prepare and commit certificates are made of them. */
import { quorum } from './certificates.ts';
import { record, voteFor } from './durable-entries.ts';
import { votersAt } from './eras.ts';
import { decide } from './execution.ts';
import type { Certificate, Phase, Vote } from './messages.ts';
import { ballotText } from './messages.ts';
import type { Member, Slot } from './state.ts';
import { isVoter, report, sendToAll, slotOf } from './state.ts';

/**
 * Counts a vote. A member's first vote counts; a second, different and validly signed one proves it
 * Byzantine. Only such a pair may be held against it.
 */
export function receiveVote(member: Member, vote: Vote): void {
  const { state, settings, signatures } = member;
  const { sequence, phase } = vote;
  if (vote.view !== state.view || state.leaving !== null) return;
  if (sequence <= Math.min(state.executed, state.stable.sequence)) return;
  if (sequence > state.stable.sequence + settings.windowSize) return;
  if (!isVoter(member, sequence, vote.member)) return;
  const slot = slotOf(state, sequence);
  const votes = phase === 'prepare' ? slot.prepares : slot.commits;
  const first = votes[vote.member];
  if (first?.digest === vote.digest) return;
  if (!signatures.verifies(vote.member, ballotText(vote), vote.signature)) return;
  if (first !== undefined) {
    report(member, { kind: 'contradiction', votes: [first, vote] });
    return;
  }
  votes[vote.member] = vote;
  advance(member, slot);
}

/** Draws the conclusions from the votes of a slot. */
export function advance(member: Member, slot: Slot): void {
  const { state } = member;
  const { proposal, sequence } = slot;
  if (proposal === null) return;
  const { digest, request } = proposal;
  if (slot.prepared?.certificate.view !== state.view) {
    const certificate = certificateOf(member, slot, 'prepare');
    if (certificate === null) return;
    record(member, { kind: 'prepared', certificate, request });
    sendToAll(member, voteFor(member, { phase: 'commit', view: state.view, sequence, digest }));
  }
  if (slot.decided !== null) return;
  const certificate = certificateOf(member, slot, 'commit');
  if (certificate !== null) decide(member, { certificate, request });
}

function certificateOf(member: Member, slot: Slot, phase: Phase): Certificate | null {
  const { state } = member;
  const digest = slot.proposal?.digest ?? '';
  const voters = votersAt(slot.sequence, member);
  // A member without a vote follows the others' votes; its own is among them here and nowhere else.
  const signatures = (phase === 'prepare' ? slot.prepares : slot.commits).flatMap((vote) =>
    (vote?.digest === digest && voters.includes(vote.member)
      ? [{ member: vote.member, signature: vote.signature }] : []));
  if (signatures.length < quorum(voters.length)) return null;
  return { phase, view: state.view, sequence: slot.sequence, digest, signatures };
}
