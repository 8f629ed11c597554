/**
 * Proof that a member lies, for anybody who has the members' keys: words under its signature, and
 * others that answer the same question in another way. An honest member writes its answer down
 * before it says it, so that not even a crash makes it give another one.
 */
import type { MemberId } from '../engine-driver.ts';
import type { Group } from './certificates.ts';
import { isMember, memberOfClient, signedByQuorum } from './certificates.ts';
import { primaryOf, votersAt } from './eras.ts';
import type { PbftMessage, SignedBy, ViewChange } from './messages.ts';
import {
  ballotText, checkpointText, newViewText, requestDigest, requestText, statusText, viewChangeText,
} from './messages.ts';

/** A text under one member's signature. */
export interface SignedStatement extends SignedBy {
  readonly text: string;
}

export interface Evidence extends SignedStatement {
  /** Other words of the same member, or what a quorum has committed or has as its state. */
  readonly against: { readonly text: string; readonly signatures: readonly SignedBy[] };
}

const question = /^(?:(prepare|commit) \d+ (\d+)|(checkpoint) (\d+)|(?:view-change|new-view) \d+) /;

/** What a member answers once and for all; null for words that may change, like a status. */
export const questionOf = (text: string): string | null => question.exec(text)?.[0] ?? null;

/** Whom the evidence convicts; null when it proves nothing. */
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

/** What a message's author has signed in it; null for messages that consist of proofs. */
export function wordsOf(message: PbftMessage, group: Group): SignedStatement | null {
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
