/**
 * A member's local reputation scores of the others: 0 to 1, with exponential decay. They are hints
 * for placement and operators. Votes do not depend on them: removing a voter takes evidence and a
 * group decision (../pbft/voter-changes.ts).
 */
import type { MemberId } from '../engine-driver.ts';
import type { Finding, Offence } from './offences.ts';
import { offences } from './offences.ts';

export type Standing = 'trusted' | 'suspect' | 'quarantined';

export const reputationLimits = {
  /** Weight of the newest second: half of a deed is forgotten after seven. */
  alpha: 0.1,
  /** Hysteresis: the state begins below `enter` and ends above `leave`. */
  suspect: { enter: 0.5, leave: 0.6 },
  quarantined: { enter: 0.3, leave: 0.4 },
  secondMs: 1_000,
} as const;

interface Reputation {
  score: number;
  standing: Standing;
  /** The worst deed of this second; 1 when there was none. */
  worst: number;
  /** Time does not heal what is proven. */
  isConvicted: boolean;
  readonly offences: Set<Offence>;
}

/** This member's assessment of another, with its reasons. */
export interface Opinion {
  readonly standing: Standing;
  readonly score: number;
  /** All that was found since this member began. */
  readonly offences: readonly Offence[];
}

export interface StandingChange {
  readonly member: MemberId;
  readonly standing: Standing;
  readonly score: number;
}

export class Reputations {
  private readonly members: readonly Reputation[];
  private nextMs = 0;

  constructor(memberCount: number) {
    this.members = Array.from({ length: memberCount }, () => ({
      score: 1, standing: 'trusted', worst: 1, isConvicted: false, offences: new Set() }));
  }

  note({ member, offence, evidence }: Finding): void {
    const of = this.members[member];
    if (of === undefined) return;
    of.worst = Math.min(of.worst, offences[offence]);
    of.offences.add(offence);
    if (evidence !== null) of.isConvicted = true;
  }

  /** Records that the group has accepted evidence against the member. */
  noteConvicted(member: MemberId): void {
    const of = this.members[member];
    if (of !== undefined) of.isConvicted = true;
  }

  get opinions(): readonly Opinion[] {
    return this.members.map(({ standing, score, offences: all }) =>
      ({ standing, score, offences: [...all] }));
  }

  /** Closes an elapsed second; returns the members whose status changed. */
  tick(nowMs: number): StandingChange[] {
    if (nowMs < this.nextMs) return [];
    this.nextMs = nowMs + reputationLimits.secondMs;
    return this.members.flatMap((of, member) => {
      of.score = of.isConvicted ? 0
        : of.score + reputationLimits.alpha * (of.worst - of.score);
      of.worst = 1;
      const standing = standingAt(of.score, of.standing);
      if (standing === of.standing) return [];
      of.standing = standing;
      return [{ member, standing, score: of.score }];
    });
  }
}

export function standingAt(score: number, before: Standing): Standing {
  const { suspect, quarantined } = reputationLimits;
  if (score < (before === 'quarantined' ? quarantined.leave : quarantined.enter)) {
    return 'quarantined';
  }
  return score < (before === 'trusted' ? suspect.enter : suspect.leave) ? 'suspect' : 'trusted';
}
