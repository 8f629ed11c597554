/**
 * Evidence that a member is Byzantine, verifiable with the members' public keys: its signed
 * statement, and a conflicting one on the same question. An honest member persists each statement
 * before sending it, so even a crash cannot make it equivocate.
 */
import type { MemberId } from '../engine-driver.ts';
import { isMember, memberOfClient, signedByQuorum } from './certificates.ts';
import { primaryOf, votersAt } from './eras.ts';
import type { Group } from './eras.ts';
import type { PbftMessage, SignedBy, ViewChange } from './messages.ts';
import {
  ballotText, checkpointText, newViewText, requestDigest, requestText, statusText, viewChangeText,
} from './messages.ts';

/** A text under one member's signature. */
export interface SignedStatement extends SignedBy {
  readonly text: string;
}

export interface Evidence extends SignedStatement {
  /** A conflicting statement of the same member, or a quorum's commit or checkpoint. */
  readonly against: { readonly text: string; readonly signatures: readonly SignedBy[] };
}

const question = /^(?:(prepare|commit) \d+ (\d+)|(checkpoint) (\d+)|(?:view-change|new-view) \d+) /;

/** Returns the question that a statement settles for good; null if it may change, like a status. */
export const questionOf = (text: string): string | null => question.exec(text)?.[0] ?? null;

/** Returns the member that the evidence convicts, or null. */
export function convictedBy(
  { member, text, signature, against }: Evidence, group: Group,
): MemberId | null {
  const asked = question.exec(text);
  const contradicts = asked !== null && asked[0] === questionOf(against.text)
    && text !== against.text;
  if (!contradicts || !isMember(member, group.memberCount)) return null;
  if (!group.signatures.verifies(member, text, signature)) return null;
  const [other] = against.signatures;
  const isOwn = against.signatures.length === 1 && other?.member === member
    && group.signatures.verifies(member, against.text, other.signature);
  return isOwn || isSettled(against, asked, group) ? member : null;
}

/**
 * Quorums commit to one request and have one state, and no honest member signs another. Honest
 * backups may prepare what a lying primary has proposed to them alone.
 */
function isSettled(
  { text, signatures }: Evidence['against'], asked: RegExpExecArray, group: Group,
): boolean {
  const [, phase, ballotSequence, , checkpointSequence] = asked;
  const sequence = phase === 'commit' ? ballotSequence : checkpointSequence;
  return sequence !== undefined
    && signedByQuorum(text, signatures, votersAt(Number(sequence), group), group);
}

/** Returns the statement that the author signed; null for messages that consist of proofs. */
export function statementOf(message: PbftMessage, group: Group): SignedStatement | null {
  switch (message.kind) {
    case 'request': {
      const { client, signature } = message.request;
      const member = memberOfClient(client, group.memberCount);
      return { member, signature, text: requestText(message.request) };
    }
    case 'pre-prepare': {
      const { view, sequence, request, signature } = message;
      const digest = requestDigest(request, group.signatures);
      const text = ballotText({ phase: 'prepare', view, sequence, digest });
      return { member: primaryOf(view, group), signature, text };
    }
    case 'vote': return statementBy(message, ballotText(message));
    case 'checkpoint': return statementBy(message, checkpointText(message));
    case 'view-change': return viewChangeStatement(message);
    case 'new-view': {
      const { view, signature } = message;
      return { member: primaryOf(view, group), signature, text: newViewText(message) };
    }
    case 'status': return statementBy(message, statusText(message));
    case 'decided': case 'state': return null;
  }
}

export const viewChangeStatement = (change: ViewChange): SignedStatement =>
  statementBy(change, viewChangeText(change));

const statementBy = ({ member, signature }: SignedBy, text: string): SignedStatement =>
  ({ member, signature, text });
