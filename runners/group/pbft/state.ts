/**
 * A PBFT member's state as plain data, and its output commands. The rules are in proposals.ts,
 * votes.ts, execution.ts, view-change.ts and catch-up.ts; only durable-entries.ts changes state
 * that must survive a crash.
 */
import type { Command, MemberId } from '../engine-driver.ts';
import type { Group, Succession } from './eras.ts';
import { eraAt } from './eras.ts';
import type { PbftSettings } from './limits.ts';
import type {
  Checkpoint, CheckpointCertificate, CheckpointVote, Era, NewView, PbftMessage, PrePrepare, Proof,
  ProvenState, Request, Signatures, ViewChange, Vote,
} from './messages.ts';

/** An operation's position in the group's order, and its submitter. */
export interface Place {
  readonly sequence: number;
  readonly member: MemberId;
}

/** The state machine that the group replicates: the same requests in order, the same state. */
export interface Replicated {
  /** Returns the result; must not fail, and must depend only on the state. */
  execute(operation: string, place: Place): string;
  /** The whole state as text, equal for equal states. */
  snapshot(): string;
  restore(snapshot: string): void;
}

/** A proposal that this member has accepted in the present view. */
export interface Proposal {
  readonly digest: string;
  readonly request: Request | null;
}

/** One sequence. Votes are by member, the first valid one counts; proofs outlive their view. */
export interface Slot {
  readonly sequence: number;
  proposal: Proposal | null;
  prepares: (Vote | undefined)[];
  commits: (Vote | undefined)[];
  /** The prepare certificate of the highest view. */
  prepared: Proof | null;
  /** The commit certificate: this request, at this sequence, for ever. */
  decided: Proof | null;
}

/** A request that waits to be executed, one at most for each client. */
export interface Pending {
  readonly request: Request;
  /** The primary's timeout counts from here, or from the start of the view. */
  sinceMs: number;
  /** The view in which this member, as primary, has proposed it. */
  proposedIn: number | null;
}

/** The part of the replicated state that is the engine's own. */
export interface Electorate {
  /** From the founders' on, the next one included once it is ordered. */
  readonly eras: readonly Era[];
  /** Members proven Byzantine, voting or not; they cannot serve as spares. */
  readonly barred: readonly MemberId[];
}

export interface PbftState {
  view: number;
  /** This member's VIEW-CHANGE while it waits for `view` to open; null while it takes part. */
  leaving: ViewChange | null;
  /** The message that opened the current view; null in view 0. */
  opening: NewView | null;
  /** Newest VIEW-CHANGE of each member. */
  viewChanges: (ViewChange | undefined)[];
  /** When a quorum had left for `view`; the next primary's time runs from then. */
  quorumLeftAtMs: number | null;
  /** The last view in which something was executed; time-outs double from there. */
  usefulView: number;
  /** The highest stable checkpoint that this member knows of; it may lag behind it. */
  stable: CheckpointCertificate;
  /** The stable checkpoint that its durable entries begin with; never above `executed`. */
  base: ProvenState;
  succession: Succession;
  /** As of `executed`; `succession` knows of a change when the next checkpoint is stable. */
  electorate: Electorate;
  slots: Map<number, Slot>;
  executed: number;
  /** Highest executed number of each client. */
  lastNumbers: number[];
  /** Own states at checkpoints above `base`, by sequence. */
  snapshots: Map<number, { readonly checkpoint: Checkpoint; readonly snapshot: string }>;
  /** Votes for checkpoints above `stable`, by sequence, then by member. */
  checkpointVotes: Map<number, (CheckpointVote | undefined)[]>;
  /** By client. */
  pending: (Pending | undefined)[];
  /** Where this member proposes next when it is the primary. */
  nextSequence: number;
  /** Since when the way to the next era has not got on; null while there is none to go. */
  stall: { readonly view: number; readonly stable: number; readonly sinceMs: number } | null;
  statusAtMs: number;
  /** The member that the next status asks for large retransmissions. */
  asks: MemberId;
}

/** A member's reports to its caller. */
export type PbftReport =
  | ({ readonly kind: 'executed'; readonly sequence: number; readonly result: string | null }
    & Proof)
  /** A checkpoint of its own; stable only with a quorum's signatures. */
  | { readonly kind: 'checkpoint'; readonly sequence: number; readonly digest: string }
  /** It lagged too far and has loaded a proven state. */
  | { readonly kind: 'state-loaded'; readonly certificate: CheckpointCertificate }
  | { readonly kind: 'view-left'; readonly view: number }
  /** With the digests that it begins with, for the sequences after the stable one. */
  | { readonly kind: 'view-entered'; readonly view: number; readonly stable: number;
    readonly digests: readonly string[] }
  /** Another era is ordered; it begins after its `after`. */
  | { readonly kind: 'voters-changed'; readonly era: Era }
  /** The group has seen the proof that this member lies. */
  | { readonly kind: 'convicted'; readonly member: MemberId }
  /** Two signed votes of one member that can't both be honest: proof for anybody. */
  | { readonly kind: 'contradiction'; readonly votes: readonly [Vote, Vote] };

export type PbftCommand = Command<PbftMessage, DurableEntry, PbftReport>;

/** A member at work: settings, ports, state, and the commands of this turn. */
export interface Member extends Group {
  readonly self: MemberId;
  readonly settings: PbftSettings;
  readonly signatures: Signatures;
  readonly replicated: Replicated;
  readonly state: PbftState;
  commands: PbftCommand[];
}

export function sendToAll(member: Member, message: PbftMessage): void {
  for (let to = 0; to < member.memberCount; to += 1) {
    if (to !== member.self) member.commands.push({ kind: 'send', to, message });
  }
}

export const send = (member: Member, to: MemberId, message: PbftMessage): void => {
  if (to !== member.self) member.commands.push({ kind: 'send', to, message });
};

export const report = (member: Member, what: PbftReport): void => {
  member.commands.push({ kind: 'report', report: what });
};

/**
 * Open for proposals and votes of its own: above what is stable, within the window, and in the era
 * of the present view. The next era waits until the last checkpoint of this one is stable.
 */
export const isOpen = (member: Member, sequence: number): boolean => {
  const { stable } = member.state;
  return sequence > stable.sequence && sequence <= stable.sequence + member.settings.windowSize
    && eraAt(sequence, member).after === eraAt(stable.sequence + 1, member).after;
};

export const isVoter = (member: Member, sequence: number, of: MemberId = member.self): boolean =>
  eraAt(sequence, member).voters.includes(of);

/** Another era is ordered, and is still to come. */
export const isEraAwaited = ({ state }: Member): boolean =>
  [...state.electorate.eras, ...state.succession.eras]
    .some(({ after }) => after > state.stable.sequence);

/** The slot of a sequence, made when it is not there; the caller has checked the window. */
export function slotOf(state: PbftState, sequence: number): Slot {
  const known = state.slots.get(sequence);
  if (known !== undefined) return known;
  const slot: Slot = {
    sequence, proposal: null, prepares: [], commits: [], prepared: null, decided: null,
  };
  state.slots.set(sequence, slot);
  return slot;
}

/** Returns the input of a checkpoint's digest: executed client numbers, voters and state. */
export const snapshotOf = ({ state, replicated }: Member): string =>
  JSON.stringify({ lastNumbers: state.lastNumbers, electorate: state.electorate,
    state: replicated.snapshot() });

export function restoreSnapshot({ state, replicated }: Member, snapshot: string): void {
  const stored = JSON.parse(snapshot) as {
    readonly lastNumbers: number[]; readonly electorate: Electorate; readonly state: string;
  };
  state.lastNumbers = stored.lastNumbers;
  state.electorate = stored.electorate;
  replicated.restore(stored.state);
}

export type DurableEntry =
  /** A proven state; all before it is forgotten. */
  | ({ readonly kind: 'base' } & ProvenState)
  /**
   * The member knows a stable checkpoint beyond its own state and may have dropped its votes up to
   * it. It must not vote there again, nor claim to have prepared nothing.
   */
  | { readonly kind: 'stable'; readonly certificate: CheckpointCertificate }
  /** This member votes for a proposal; it never votes for another one of that view and sequence. */
  | ({ readonly kind: 'accepted' } & Omit<PrePrepare, 'kind'>)
  | ({ readonly kind: 'prepared' } & Proof)
  | ({ readonly kind: 'decided' } & Proof)
  | { readonly kind: 'left'; readonly viewChange: ViewChange }
  | { readonly kind: 'entered'; readonly newView: NewView };
