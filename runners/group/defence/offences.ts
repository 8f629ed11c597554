/** What a member can be found to do wrong, and how much that weighs. */
import type { MemberId } from '../engine-driver.ts';
import type { Evidence } from '../pbft/evidence.ts';

/**
 * By what a second of it is worth on the scale of reputation, from 0 to 1. What is slow may have a
 * bad link, a busy machine or a full disk: it can become suspect by that, and no more.
 */
export const offences = {
  /** Words in its own name that it has not signed. */
  'invalid-signature': 0,
  /** Two answers to one question, both signed. */
  equivocation: 0,
  /** As primary holds requests back, longer than the path explains. */
  timing: 0.35,
  /** Passes on what others have signed, changed; or shows proofs that prove nothing. */
  tampering: 0,
  /** Answers late, or not at all. */
  slow: 0.4,
  /** Says again what was over long ago, or what others have said to it. */
  replay: 0,
  /** Speaks in names that it has no key for, or that nobody has. */
  sybil: 0,
} as const;
export type Offence = keyof typeof offences;

export interface Finding {
  readonly offence: Offence;
  readonly member: MemberId;
  /** Convinces anybody; without it the finding is this member's own opinion. */
  readonly evidence: Evidence | null;
}
