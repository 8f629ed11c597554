/**
 * Checkpoints: a quorum's signatures on the state after a sequence. They let a member discard
 * earlier entries, and a lagging member load the state instead of all requests.
 */
import type {
  Checkpoint, CheckpointCertificate, CheckpointVote, ProvenState,
} from './messages.ts';
import { checkpointText } from './messages.ts';
import { quorum } from './certificates.ts';
import { apply, durableEntriesOf, record } from './durable-entries.ts';
import { votersAt } from './eras.ts';
import type { Member } from './state.ts';
import { isVoter, report, sendToAll, snapshotOf } from './state.ts';

/** This member's vote for a state of its own. */
export function checkpointVote({ self, signatures }: Member, of: Checkpoint): CheckpointVote {
  return {
    kind: 'checkpoint', ...of, member: self, signature: signatures.sign(checkpointText(of)) };
}

/** Called after each executed sequence. */
export function takeCheckpoint(member: Member): void {
  const { state, settings, signatures } = member;
  const sequence = state.executed;
  if (sequence % settings.checkpointEvery !== 0) return;
  const snapshot = snapshotOf(member);
  const digest = signatures.digest(snapshot);
  const checkpoint = { sequence, digest, ...erasAfter(member, sequence) };
  state.snapshots.set(sequence, { checkpoint, snapshot });
  report(member, { kind: 'checkpoint', sequence, digest });
  const vote = checkpointVote(member, checkpoint);
  sendToAll(member, vote);
  countCheckpointVote(member, vote);
  forgetOld(member);
}

/** The eras that a checkpoint speaks of. */
function erasAfter({ state }: Member, sequence: number): Pick<Checkpoint, 'eras'> {
  const { eras } = state.electorate;
  if (eras.length === 1) return {};
  return { eras: eras.filter((_, index) => (eras[index + 1]?.after ?? Infinity) > sequence) };
}

export function receiveCheckpointVote(member: Member, vote: CheckpointVote): void {
  const { state, settings, signatures } = member;
  const { sequence } = vote;
  const known = state.checkpointVotes.get(sequence)?.[vote.member];
  if (known !== undefined || !isVoter(member, sequence, vote.member)) return;
  if (sequence % settings.checkpointEvery !== 0) return;
  // One that is further ahead than the window will be asked for its state.
  if (sequence > state.stable.sequence + settings.windowSize) return;
  if (!signatures.verifies(vote.member, checkpointText(vote), vote.signature)) return;
  countCheckpointVote(member, vote);
}

function countCheckpointVote(member: Member, vote: CheckpointVote): void {
  const { state } = member;
  const { sequence, digest, eras } = vote;
  if (sequence <= state.stable.sequence) return;
  const votes = state.checkpointVotes.get(sequence) ?? [];
  state.checkpointVotes.set(sequence, votes);
  votes[vote.member] = vote;
  const voters = votersAt(sequence, member);
  const text = checkpointText(vote);
  const agreeing = voters.flatMap((of) => {
    const one = votes[of];
    return one !== undefined && checkpointText(one) === text
      ? [{ member: of, signature: one.signature }] : [];
  });
  if (agreeing.length < quorum(voters.length)) return;
  adoptStable(member, {
    sequence, digest, ...(eras === undefined ? {} : { eras }), signatures: agreeing });
}

/** A proven checkpoint moves the window, also of a member that has not executed so far. */
function adoptStable(member: Member, certificate: CheckpointCertificate): void {
  record(member, { kind: 'stable', certificate });
  forgetOld(member);
}

/** Drops what the stable checkpoint has made needless, in memory and on disk. */
export function forgetOld(member: Member): void {
  const { state, settings } = member;
  const { stable } = state;
  for (const sequence of state.checkpointVotes.keys()) {
    if (sequence <= stable.sequence) state.checkpointVotes.delete(sequence);
  }
  if (state.executed + settings.windowSize < stable.sequence) {
    // Too far behind to execute its way there: the state will be sent.
    for (const sequence of state.slots.keys()) {
      if (sequence <= stable.sequence) state.slots.delete(sequence);
    }
  }
  const own = state.snapshots.get(stable.sequence);
  if (own === undefined || stable.sequence <= state.base.certificate.sequence) return;
  if (checkpointText(own.checkpoint) !== checkpointText(stable)) {
    throw new Error(`the state after ${stable.sequence} is not what a quorum has: it can't go on`);
  }
  rebase(member, { certificate: stable, snapshot: own.snapshot });
}

/** A proven state in the place of all durable entries up to it. */
export function rebase(member: Member, proven: ProvenState): void {
  apply(member, { kind: 'base', ...proven });
  member.commands.push({ kind: 'compact', entries: durableEntriesOf(member) });
}
