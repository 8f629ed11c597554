/**
 * Measures how fast members respond to this member's own messages, where no third member can cause
 * the delay. A primary responds to a request with its proposal, a backup to a proposal with its
 * vote.
 */
import type { MemberId } from '../engine-driver.ts';
import type { PbftMessage } from '../pbft/messages.ts';
import { Lateness } from './lateness.ts';
import type { Offence } from './offences.ts';
import { Recent } from './recent.ts';

/** Words that may wait for an answer at a time; older ones are forgotten. */
const openCountMax = 512;
/** Of many words at once only the first is timed: the others wait for each other. */
const timedEveryMs = 250;

interface Said {
  atMs: number;
  hasLeft: boolean;
}

export class AnswerTimes {
  /** Sent messages that await a response, keyed by what the response names. */
  private readonly said = new Recent<Said>(openCountMax);
  private readonly roundTripMs: number[] = [];
  private readonly proposals: Lateness[] = [];
  private readonly votes: Lateness[] = [];
  private readonly timedAtMs = new Map<PbftMessage['kind'], number>();
  /** Before this a request was not the present primary's to propose. */
  private viewSinceMs = 0;

  /** Measured below the member's program: by the transport, or by the machine's echo. */
  notePath(member: MemberId, roundTripMs: number): void {
    const before = this.roundTripMs[member] ?? roundTripMs;
    this.roundTripMs[member] = before + (roundTripMs - before) / 8;
  }

  noteView(nowMs: number): void {
    this.viewSinceMs = nowMs;
  }

  /** Records that this member broadcast the message. */
  noteSaid(message: PbftMessage, nowMs: number): void {
    const name = questionIn(message);
    if (name === null || this.said.has(name)) return;
    if (nowMs - (this.timedAtMs.get(message.kind) ?? -Infinity) < timedEveryMs) return;
    this.timedAtMs.set(message.kind, nowMs);
    this.said.set(name, { atMs: nowMs, hasLeft: false });
  }

  /** Records the actual send time, after this member's own disk write. */
  noteSent(message: PbftMessage, nowMs: number): void {
    const said = this.said.get(questionIn(message) ?? '');
    if (said?.hasLeft !== false) return;
    said.atMs = nowMs;
    said.hasLeft = true;
  }

  /** Drops pending measurements after a local stall, in which responses may have arrived. */
  forget(): void {
    this.said.clear();
  }

  /** Returns true when this response makes the member habitually late. */
  hear(from: MemberId, message: PbftMessage, nowMs: number): Offence | null {
    const roundTripMs = this.roundTripMs[from];
    const name = answerIn(message);
    const said = this.said.get(name ?? '');
    if (said === undefined || roundTripMs === undefined) return null;
    const isProposal = message.kind === 'pre-prepare';
    const answerMs = nowMs - Math.max(said.atMs, isProposal ? this.viewSinceMs : 0);
    const habits = isProposal ? this.proposals : this.votes;
    const habit = habits[from] ?? new Lateness();
    habits[from] = habit;
    if (!habit.note(answerMs, roundTripMs)) return null;
    return isProposal ? 'timing' : 'slow';
  }
}

function questionIn(message: PbftMessage): string | null {
  if (message.kind === 'request') return requestName(message.request);
  return message.kind === 'pre-prepare' ? ballotName(message) : null;
}

function answerIn(message: PbftMessage): string | null {
  if (message.kind === 'pre-prepare') {
    return message.request === null ? null : requestName(message.request);
  }
  return message.kind === 'vote' && message.phase === 'prepare' ? ballotName(message) : null;
}

const requestName = (
  { client, number }: { readonly client: number; readonly number: number },
): string => `request ${client} ${number}`;

const ballotName = (
  { view, sequence }: { readonly view: number; readonly sequence: number },
): string => `ballot ${view} ${sequence}`;
