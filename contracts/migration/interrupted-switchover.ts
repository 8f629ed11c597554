/**
 * A hand-over that was torn: a runner or the link was away between Quiesced and Commit, or the
 * target's VMM ended, and the ledger gave the VM back to its source. That ends the migration there;
 * the move begins again by itself, under another id.
 */
import type { Incarnation } from '../identity.ts';

/** Those of one move so far. */
export interface InterruptedSwitchovers {
  readonly count: number;
  /** What tore the last one, for people. */
  readonly why: string;
}

/** For people who ask what a move has been doing. */
export const interruptionSentence = ({ count, why }: InterruptedSwitchovers): string =>
  `${count === 1 ? 'a hand-over was' : `${count} hand-overs were`} torn and begun again by itself: `
    + why;

/** What a move takes along where its workflow goes on as a new run. */
export interface CarriedMigration {
  /** Copies so far, of all hand-overs. */
  readonly attempts: number;
  readonly percent: number;
  readonly torn?: InterruptedSwitchovers | undefined;
  /** The VMM whose memory is to be moved. */
  readonly incarnation?: Incarnation | null;
}
