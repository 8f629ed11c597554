/**
 * Tracks which sites' leases have expired, by this site's clock and the other sites' votes. Pure:
 * time is an argument. Enough signed votes are the evidence for a failover.
 */
import type { SiteName } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import type { SiteLapse } from '../../../contracts/sites/ownership.ts';
import { leaseOutAfterMs } from '../../ownership/leases.ts';
import { liarCountMax } from '../pbft/certificates.ts';
import type { Signatures } from '../pbft/messages.ts';
import type { LapseVote } from '../pbft/outcomes.ts';
import { lapseText } from './site-ownership.ts';
import type { MemberId } from '../engine-driver.ts';

/** Resend interval for lost votes; the first vote is sent at once. */
const sayEveryMs = 3_000;

export interface LapsesOptions {
  readonly self: MemberId;
  /** By member. */
  readonly sites: readonly SiteName[];
  readonly signatures: Signatures;
  /** The last lease of a site that is executed here; 0 for none. */
  readonly leaseOf: (site: SiteName) => number;
}

interface Seen {
  lease: number;
  /** When this process first saw it: never before the site had asked for it. */
  sinceMs: number;
  saidAtMs: number;
}

export class Lapses {
  private readonly options: LapsesOptions;
  private readonly seen: Seen[];
  /** By site, then by who says it: the newest lease that each has called over. */
  private readonly votes: (LapseVote | undefined)[][];

  constructor(options: LapsesOptions) {
    this.options = options;
    this.seen = options.sites.map(() => ({ lease: 0, sinceMs: 0, saidAtMs: -Infinity }));
    this.votes = options.sites.map(() => []);
  }

  /** Call often with the monotonic time; returns the votes to broadcast. */
  tick(nowMs: number): LapseVote[] {
    const { sites, leaseOf } = this.options;
    return sites.flatMap((name, site) => {
      const [lease, seen] = [leaseOf(name), this.seen[site]];
      if (seen === undefined || lease === 0) return [];
      if (seen.lease !== lease) {
        this.seen[site] = { lease, sinceMs: nowMs, saidAtMs: -Infinity };
        return [];
      }
      const isOver = nowMs - seen.sinceMs > leaseOutAfterMs(timing.siteLeaseTtlMs);
      if (!isOver || nowMs - seen.saidAtMs < sayEveryMs) return [];
      seen.saidAtMs = nowMs;
      const vote = this.sign(site, name, lease);
      this.take(vote);
      return [vote];
    });
  }

  private sign(site: MemberId, name: SiteName, lease: number): LapseVote {
    const { self, signatures } = this.options;
    const signature = signatures.sign(lapseText({ site: name, lease }));
    return { kind: 'lapse', site, lease, member: self, signature };
  }

  /** Takes another site's vote; an unsigned one is ignored. */
  take(vote: LapseVote): void {
    const { sites, signatures } = this.options;
    const [of, known] = [sites[vote.site], this.votes[vote.site]];
    if (of === undefined || known === undefined) return;
    const before = known[vote.member];
    if (before?.lease === vote.lease && before.signature === vote.signature) return;
    const text = lapseText({ site: of, lease: vote.lease });
    if (signatures.verifies(vote.member, text, vote.signature)) known[vote.member] = vote;
  }

  /** The evidence that a site's present lease is over; null while there is not enough. */
  of(name: SiteName): SiteLapse | null {
    const { sites, leaseOf } = this.options;
    const lease = leaseOf(name);
    const signatures = (this.votes[sites.indexOf(name)] ?? []).flatMap((vote) =>
      (vote?.lease === lease ? [{ member: vote.member, signature: vote.signature }] : []));
    const enough = liarCountMax(sites.length) + 1;
    return lease === 0 || signatures.length < enough ? null
      : { site: name, lease, signatures: signatures.slice(0, enough) };
  }
}
