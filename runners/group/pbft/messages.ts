/**
 * PBFT messages, and the exact text that each signature covers. A text holds numbers, digests and
 * JSON strings in a fixed order, so values and texts correspond one to one. The group's name
 * precedes every text (ed25519-signatures.ts).
 */
import type { MemberId } from '../engine-driver.ts';

/** Checks that need only the members' public keys. */
export interface SignatureChecks {
  verifies(member: MemberId, text: string, signature: string): boolean;
  digest(text: string): string;
}

/** Signatures and digests. An argument: Ed25519 in production, something cheap in a simulation. */
export interface Signatures extends SignatureChecks {
  /** Signs as this member. */
  sign(text: string): string;
}

/**
 * One operation that a member wants ordered. A client is one row of requests: numbers rise, one is
 * on its way at a time, and a number is executed once. Client c is of member c modulo the count.
 */
export interface Request {
  readonly client: number;
  readonly number: number;
  readonly operation: string;
  readonly signature: string;
}

/** Fills a sequence for which nothing can have been decided; nothing is executed for it. */
export const nullRequest = null;

export type Phase = 'prepare' | 'commit';

/** The subject of a vote. */
export interface Ballot {
  readonly phase: Phase;
  readonly view: number;
  readonly sequence: number;
  readonly digest: string;
}

export interface SignedBy {
  readonly member: MemberId;
  readonly signature: string;
}

/** A quorum's signatures under one ballot. Anybody who has the members' keys can check it. */
export interface Certificate extends Ballot {
  readonly signatures: readonly SignedBy[];
}

/** A certificate with the request that it is about; null is the null request. */
export interface Proof {
  readonly certificate: Certificate;
  readonly request: Request | null;
}

/** The state after a sequence, and who votes from there on. */
export interface Checkpoint {
  readonly sequence: number;
  readonly digest: string;
  /**
   * The era of the next sequence, and the one after it if that is ordered already; absent as long
   * as the founders vote and nothing else is ordered.
   */
  readonly eras?: readonly Era[];
}

/** A quorum's signatures under a checkpoint; none for sequence 0. */
export interface CheckpointCertificate extends Checkpoint {
  readonly signatures: readonly SignedBy[];
}

export type Vote = Ballot & SignedBy & { readonly kind: 'vote' };

/** The primary's proposal; the signature is its vote in the prepare phase. */
export interface PrePrepare {
  readonly kind: 'pre-prepare';
  readonly view: number;
  readonly sequence: number;
  /** Null only on the way to a sequence at which the voters change. */
  readonly request: Request | null;
  readonly signature: string;
}

export interface CheckpointVote extends SignedBy, Checkpoint {
  readonly kind: 'checkpoint';
}

/** "I have left all views below this one, and this is what may have been decided in them." */
export interface ViewChange extends SignedBy {
  readonly kind: 'view-change';
  readonly view: number;
  readonly stable: CheckpointCertificate;
  /** Of each sequence above `stable` the prepare certificate of the highest view, ascending. */
  readonly prepared: readonly Proof[];
}

/** Opens a view. What is proposed again follows from `viewChanges`; see new-view.ts. */
export interface NewView {
  readonly kind: 'new-view';
  readonly view: number;
  readonly viewChanges: readonly ViewChange[];
  /** The primary's prepare votes for what is proposed again, in order of the sequences. */
  readonly votes: readonly string[];
  readonly signature: string;
}

/** A member's progress. The others resend what it lacks; member `asks` sends the large parts. */
export interface Status extends SignedBy {
  readonly kind: 'status';
  readonly view: number;
  readonly changing: boolean;
  readonly executed: number;
  readonly stable: number;
  readonly asks: MemberId;
}

/** Decisions for a lagging member. Their certificates prove them, regardless of the sender. */
export interface Decided extends Proof {
  readonly kind: 'decided';
}
export interface StateCopy extends ProvenState {
  readonly kind: 'state';
}

/** A state that can be sent and loaded, and what proves it. */
export interface ProvenState {
  readonly certificate: CheckpointCertificate;
  readonly snapshot: string;
  /**
   * Certificates that tell of each change of the voters, for one who knows only earlier ones;
   * absent when there was none.
   */
  readonly succession?: readonly CheckpointCertificate[];
}

export type PbftMessage =
  | { readonly kind: 'request'; readonly request: Request }
  | PrePrepare | Vote | CheckpointVote | ViewChange | NewView | Status | Decided | StateCopy;

/** The text that a request's digest and its client's signature cover. */
export const requestText = (
  { client, number, operation }: Omit<Request, 'signature'>,
): string => `request ${client} ${number} ${JSON.stringify(operation)}`;

export const ballotText = ({ phase, view, sequence, digest }: Ballot): string =>
  `${phase} ${view} ${sequence} ${digest}`;

export const checkpointText = ({ sequence, digest, eras }: Checkpoint): string =>
  [`checkpoint ${sequence} ${digest}`, ...(eras ?? []).map(({ after, view, voters }) =>
    `${after} ${view} ${voters.join(',')}`)].join(' ');

/**
 * Covers the list of certificates, so that none can be omitted. A VIEW-CHANGE with an invalid
 * certificate is rejected as a whole, regardless of who corrupted it.
 */
export const viewChangeText = (
  { view, stable, prepared }: Pick<ViewChange, 'view' | 'stable' | 'prepared'>,
): string => [
  `view-change ${view} ${stable.sequence} ${stable.digest}`,
  ...prepared.map(({ certificate }) => ballotText(certificate)),
].join(' ');

export const newViewText = (
  { view, viewChanges, votes }: Pick<NewView, 'view' | 'viewChanges' | 'votes'>,
): string =>
  ['new-view', view, ...viewChanges.map(({ signature }) => signature), ...votes].join(' ');

export const statusText = (
  { view, changing, executed, stable, asks }: Omit<Status, 'kind' | 'member' | 'signature'>,
): string => `status ${view} ${changing} ${executed} ${stable} ${asks}`;

export const requestDigest = (
  request: Omit<Request, 'signature'> | null, signatures: SignatureChecks,
): string =>
  signatures.digest(request === null ? 'null request' : requestText(request));

/** The span between two changes of the voters. */
export interface Era {
  /** It has the sequences after this one, until the next era begins. */
  readonly after: number;
  /** Its first view. Views of different eras never meet, so that their votes don't either. */
  readonly view: number;
  /** Ascending. */
  readonly voters: readonly MemberId[];
}
