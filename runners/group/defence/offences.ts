/** The kinds of misbehaviour that the detector reports, and their weights. */
import type { MemberId } from '../engine-driver.ts';
import type { Evidence } from '../pbft/evidence.ts';

/**
 * Reputation, from 0 to 1, of one second with each offence. A slow member may have a bad link, a
 * busy machine or a full disk, so slowness makes it suspect at most.
 */
export const offences = {
  /** Messages in its own name without a valid signature. */
  'invalid-signature': 0,
  /** Two answers to one question, both signed. */
  equivocation: 0,
  /** As primary holds requests back, longer than the path explains. */
  timing: 0.35,
  /** Alters others' signed messages, or presents invalid proofs. */
  tampering: 0,
  /** Responds late or not at all. */
  slow: 0.4,
  /** Repeats obsolete messages or messages of others. */
  replay: 0,
  /** Uses names that it has no key for, or that do not exist. */
  sybil: 0,
} as const;
export type Offence = keyof typeof offences;

export interface Finding {
  readonly offence: Offence;
  readonly member: MemberId;
  /** Verifiable by anyone; without it the finding is this member's opinion. */
  readonly evidence: Evidence | null;
}
