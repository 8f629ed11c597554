/**
 * A member's durable state, and the only code that changes it. A running member writes and applies
 * each entry; a restarted one applies the entries on its disk. Recovery thus uses the same code as
 * normal operation.
 */
import { eraAt, primaryOf, succeededBy } from './eras.ts';
import type {
  Ballot, CheckpointCertificate, NewView, Proof, ProvenState, Request, Vote,
} from './messages.ts';
import { ballotText, requestDigest } from './messages.ts';
import { planNewView } from './new-view.ts';
import type { DurableEntry, Member } from './state.ts';
import { restoreSnapshot, slotOf } from './state.ts';

/** Writes and applies an entry. Messages that depend on it may be sent in the same turn. */
export function record(member: Member, entry: DurableEntry): void {
  member.commands.push({ kind: 'persist', entry });
  apply(member, entry);
}

/** This member's vote. The same ballot always gets the same signature. */
export const voteFor = ({ self, signatures }: Member, ballot: Ballot): Vote => ({
  kind: 'vote', ...ballot, member: self, signature: signatures.sign(ballotText(ballot)),
});

export function apply(member: Member, entry: DurableEntry): void {
  const { state } = member;
  switch (entry.kind) {
    case 'base': return applyBase(member, entry);
    case 'stable': return raiseStable(member, entry.certificate);
    case 'accepted': return applyProposal(member, entry);
    case 'prepared': return applyPrepared(member, entry);
    case 'decided':
      slotOf(state, entry.certificate.sequence).decided = proofOf(entry);
      return;
    case 'left':
      state.view = entry.viewChange.view;
      state.leaving = entry.viewChange;
      state.viewChanges[member.self] = entry.viewChange;
      state.quorumLeftAtMs = null;
      return closeBallots(member);
    case 'entered': return applyEntered(member, entry.newView);
  }
}

const proofOf = ({ certificate, request }: Proof): Proof => ({ certificate, request });

/** Votes are for one view; certificates stay. */
function closeBallots({ state }: Member): void {
  for (const slot of state.slots.values()) {
    slot.proposal = null;
    slot.prepares = [];
    slot.commits = [];
  }
}

/** The window moves; where it passes the end of an era, everybody begins in the next one's view. */
function raiseStable(member: Member, certificate: CheckpointCertificate): void {
  const { state } = member;
  state.stable = certificate;
  state.succession = succeededBy(state.succession, certificate);
  const { view } = eraAt(certificate.sequence + 1, member);
  if (view <= state.view) return;
  state.view = view;
  state.usefulView = view;
  state.leaving = null;
  state.opening = null;
  state.quorumLeftAtMs = null;
  closeBallots(member);
}

function applyBase(
  member: Member, { certificate, snapshot, succession = [] }: ProvenState,
): void {
  const { state } = member;
  state.base = { certificate, snapshot };
  state.succession = succession.reduce(succeededBy, state.succession);
  if (certificate.sequence > state.stable.sequence) raiseStable(member, certificate);
  if (certificate.sequence > state.executed) {
    state.executed = certificate.sequence;
    restoreSnapshot(member, snapshot);
  }
  for (const sequence of state.slots.keys()) {
    if (sequence <= certificate.sequence) state.slots.delete(sequence);
  }
  for (const sequence of state.snapshots.keys()) {
    if (sequence <= certificate.sequence) state.snapshots.delete(sequence);
  }
  state.nextSequence = Math.max(state.nextSequence, certificate.sequence + 1);
}

function applyProposal(
  member: Member,
  { view, sequence, request, signature }: {
    readonly view: number; readonly sequence: number; readonly request: Request | null;
    readonly signature: string;
  },
): void {
  const { state, self, signatures } = member;
  const digest = requestDigest(request, signatures);
  const ballot: Ballot = { phase: 'prepare', view, sequence, digest };
  const primary = primaryOf(view, member);
  const slot = slotOf(state, sequence);
  slot.proposal = { digest, request };
  slot.prepares[primary] = { kind: 'vote', ...ballot, member: primary, signature };
  if (self !== primary) slot.prepares[self] = voteFor(member, ballot);
  state.nextSequence = Math.max(state.nextSequence, sequence + 1);
}

function applyPrepared(member: Member, proof: Proof): void {
  const { state } = member;
  const { view, sequence, digest } = proof.certificate;
  const slot = slotOf(state, sequence);
  slot.prepared = proofOf(proof);
  if (view !== state.view || state.leaving !== null) return;
  slot.commits[member.self] = voteFor(member, { phase: 'commit', view, sequence, digest });
}

function applyEntered(member: Member, newView: NewView): void {
  const { state } = member;
  const { stable, requests } = planNewView(newView.viewChanges);
  if (stable.sequence > state.stable.sequence) raiseStable(member, stable);
  state.view = newView.view;
  state.leaving = null;
  state.opening = newView;
  state.quorumLeftAtMs = null;
  closeBallots(member);
  state.nextSequence = state.stable.sequence + 1;
  for (const [index, request] of requests.entries()) {
    const sequence = stable.sequence + 1 + index;
    const signature = newView.votes[index] ?? '';
    if (sequence > state.stable.sequence) {
      applyProposal(member, { view: newView.view, sequence, request, signature });
    }
  }
}

/** Returns the state that others can load, with its proof. */
export const provenState = ({ state: { base, succession } }: Member): ProvenState => {
  const { certificates } = succession;
  return certificates.length === 0 ? base : { ...base, succession: certificates };
};

/** The fewest entries from which this member's durable state comes back. */
export function durableEntriesOf(member: Member): DurableEntry[] {
  const { state } = member;
  const { base, stable, leaving, opening, view } = state;
  const entries: DurableEntry[] = [{ kind: 'base', ...provenState(member) }];
  if (stable.sequence > base.certificate.sequence) {
    entries.push({ kind: 'stable', certificate: stable });
  }
  if (leaving !== null) entries.push({ kind: 'left', viewChange: leaving });
  else if (opening !== null) entries.push({ kind: 'entered', newView: opening });
  for (const { sequence, proposal, prepares, prepared, decided } of state.slots.values()) {
    if (proposal !== null) {
      const { request } = proposal;
      const signature = prepares[primaryOf(view, member)]?.signature ?? '';
      entries.push({ kind: 'accepted', view, sequence, request, signature });
    }
    if (prepared !== null) entries.push({ kind: 'prepared', ...prepared });
    if (decided !== null) entries.push({ kind: 'decided', ...decided });
  }
  return entries;
}
