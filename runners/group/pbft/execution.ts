/** Executes what is decided, in order and without gaps, each request once. */
import { memberOfClient, proves, provesCheckpoint, provenSuccession } from './certificates.ts';
import { forgetOld, rebase, takeCheckpoint } from './checkpoints.ts';
import { record } from './durable-entries.ts';
import type { Decided, Proof, Request, StateCopy } from './messages.ts';
import type { Member } from './state.ts';
import { report } from './state.ts';
import { changeVoters, isVoterChange } from './voter-changes.ts';

/** The proof has been checked. */
export function decide(member: Member, proof: Proof): void {
  record(member, { kind: 'decided', ...proof });
  executeDecided(member);
}

export function executeDecided(member: Member): void {
  const { state } = member;
  for (;;) {
    const decided = state.slots.get(state.executed + 1)?.decided ?? null;
    if (decided === null) return;
    state.executed += 1;
    state.usefulView = state.view;
    const result = executeOnce(member, decided.request);
    report(member, { kind: 'executed', sequence: state.executed, result, ...decided });
    takeCheckpoint(member);
  }
}

/** A request that two primaries have proposed is at two sequences; the second does nothing. */
function executeOnce(member: Member, request: Request | null): string | null {
  const { state, replicated, memberCount } = member;
  if (request === null || request.number <= (state.lastNumbers[request.client] ?? 0)) return null;
  state.lastNumbers[request.client] = request.number;
  if (isVoterChange(request.operation)) return changeVoters(member, request.operation);
  return replicated.execute(request.operation, {
    sequence: state.executed, member: memberOfClient(request.client, memberCount),
  });
}

/** Takes another member's decision, trusting only its certificate. */
export function receiveDecided(member: Member, { certificate, request }: Decided): void {
  const { state, settings } = member;
  const { phase, sequence } = certificate;
  if (phase !== 'commit' || sequence <= state.executed) return;
  // Who votes further ahead is not known yet.
  if (sequence > Math.min(state.executed, state.stable.sequence) + settings.windowSize) return;
  if ((state.slots.get(sequence)?.decided ?? null) !== null) return;
  if (proves({ certificate, request }, member)) decide(member, { certificate, request });
}

/** Takes another member's state when this one lags too far, trusting only its certificate. */
export function receiveState(
  member: Member, { certificate, snapshot, succession = [] }: StateCopy,
): void {
  const { state, signatures, memberCount } = member;
  if (certificate.sequence <= state.executed) return;
  if (signatures.digest(snapshot) !== certificate.digest) return;
  const known = provenSuccession(state.succession, succession, member);
  if (!provesCheckpoint(certificate, { memberCount, signatures, eras: known.eras })) return;
  state.succession = known;
  rebase(member, { certificate, snapshot });
  report(member, { kind: 'state-loaded', certificate });
  forgetOld(member);
  executeDecided(member);
}
