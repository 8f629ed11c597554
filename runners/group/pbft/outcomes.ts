/**
 * Signed results of executed requests. A commit certificate proves a request's position but not its
 * result; enough equal votes to include an honest one prove both. They are sent to the member that
 * submitted the request.
 */
import type { SiteOutcome } from '../../../contracts/sites/ownership.ts';
import { isMember, liarCountMax } from './certificates.ts';
import type { Group } from './eras.ts';
import type { SignedBy } from './messages.ts';
import { requestDigest } from './messages.ts';
import type { MemberId } from '../engine-driver.ts';

export interface Outcome {
  readonly sequence: number;
  /** Of the request. */
  readonly digest: string;
  readonly result: string;
}

export type OutcomeVote = Outcome & SignedBy & { readonly kind: 'outcome' };

/** A site's signed statement that a lease has expired; see ../sites/site-lapses.ts. */
export interface LapseVote extends SignedBy {
  readonly kind: 'lapse';
  /** Whose lease. */
  readonly site: MemberId;
  readonly lease: number;
}

export const outcomeText = ({ sequence, digest, result }: Outcome): string =>
  `outcome ${sequence} ${digest} ${JSON.stringify(result)}`;

/** Collects one vote per member on a request until enough agree. */
export class OutcomeCount {
  readonly digest: string;
  private readonly request: SiteOutcome['request'];
  private readonly group: Group;
  private readonly votes: (OutcomeVote | undefined)[] = [];

  constructor(request: SiteOutcome['request'], group: Group) {
    this.request = request;
    this.group = group;
    this.digest = requestDigest(request, group.signatures);
  }

  /** The outcome, as soon as this vote proves it. */
  add(vote: OutcomeVote): SiteOutcome | null {
    const { memberCount, signatures } = this.group;
    if (vote.digest !== this.digest || !isMember(vote.member, memberCount)) return null;
    const text = outcomeText(vote);
    if (!signatures.verifies(vote.member, text, vote.signature)) return null;
    this.votes[vote.member] = vote;
    const agreeing = this.votes.flatMap((one) => (one === undefined || outcomeText(one) !== text
      ? [] : [{ member: one.member, signature: one.signature }]));
    if (agreeing.length <= liarCountMax(memberCount)) return null;
    const { sequence, result } = vote;
    return { sequence, request: this.request, result, signatures: agreeing };
  }
}

/** True when one honest member at least has signed just that. Needs the members' keys only. */
export function provesOutcome(
  { sequence, request, result, signatures: signed }: SiteOutcome,
  { memberCount, signatures }: Group,
): boolean {
  const digest = requestDigest(request, signatures);
  const text = outcomeText({ sequence, digest, result });
  const members = new Set(signed.map(({ member }) => member));
  return members.size === signed.length && members.size > liarCountMax(memberCount)
    && signed.every(({ member, signature }) => isMember(member, memberCount)
      && signatures.verifies(member, text, signature));
}
