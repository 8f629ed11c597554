/**
 * What must never happen in a PBFT group with at most f liars, judged from what honest members say
 * to the world. It has its own copy of what was decided, and checks certificates as an outsider
 * does.
 */
import type { MemberId } from '../../runners/group/engine-driver.ts';
import { memberOfClient, proves, provesCheckpoint } from '../../runners/group/pbft/certificates.ts';
import { firstEra } from '../../runners/group/pbft/eras.ts';
import type { Group } from '../../runners/group/pbft/eras.ts';
import { pbftLimits } from '../../runners/group/pbft/limits.ts';
import type { Era, Request, Vote } from '../../runners/group/pbft/messages.ts';
import { ballotText } from '../../runners/group/pbft/messages.ts';
import type { Exchange } from '../../runners/group/pbft/voter-changes.ts';
import type { PbftReport } from '../../runners/group/pbft/state.ts';
import type { Finding } from '../../runners/group/defence/offences.ts';
import type { WatchReport } from '../../runners/group/defence/watched-member.ts';

type Executed = Extract<PbftReport, { readonly kind: 'executed' }>;
type Entered = Extract<PbftReport, { readonly kind: 'view-entered' }>;
type Contradiction = Extract<PbftReport, { readonly kind: 'contradiction' }>;

/** What a sequence came to. */
interface Outcome {
  readonly view: number;
  readonly digest: string;
  readonly result: string;
}

export class PbftInvariants {
  readonly violations: string[] = [];
  private readonly group: Group;
  private readonly isHonest: (member: MemberId) => boolean;
  /** Digest and result of each sequence, as the first honest member told them. */
  private readonly decided = new Map<number, Outcome>();
  private readonly executed = new Set<string>();
  private readonly checkpoints = new Map<number, string>();
  /** How far each member has told that it is. */
  private readonly told: number[] = [];
  /** What honest members have submitted, by client and number. */
  private readonly submitted = new Map<string, string>();
  /** Who has voted from when on, as the first honest member told it. */
  private readonly eras: [Era, ...Era[]];
  /** Honest members whose removal was agreed. */
  private readonly dismissed = new Set<MemberId>();

  constructor(
    group: Group, founderCount: number, isHonest: (member: MemberId) => boolean,
  ) {
    this.eras = [firstEra(founderCount)];
    this.group = { ...group, eras: this.eras };
    this.isHonest = isHonest;
  }

  violate(what: string): void {
    this.violations.push(what);
  }

  noteSubmitted({ client, number, operation }: Omit<Request, 'signature'>): void {
    this.submitted.set(`${client} ${number}`, operation);
  }

  noteAgreed({ remove }: Exchange): void {
    if (remove !== null) this.dismissed.add(remove);
  }

  /** To be called for honest members only, like the others. */
  judgeReport(member: MemberId, report: WatchReport): void {
    if (report.kind === 'executed') this.judgeExecuted(member, report);
    else if (report.kind === 'checkpoint') this.judgeCheckpoint(member, report);
    else if (report.kind === 'view-entered') this.judgeView(member, report);
    else if (report.kind === 'contradiction') this.judgeContradiction(member, report);
    else if (report.kind === 'found') this.judgeFinding(member, report.finding);
    else if (report.kind === 'voters-changed') this.judgeVoters(member, report.era);
    else if (report.kind === 'state-loaded') {
      const { certificate } = report;
      if (!provesCheckpoint(certificate, this.group)) {
        this.violate(`${member} has loaded a state at ${certificate.sequence} without proof`);
      }
      this.judgeCheckpoint(member, certificate);
      this.told[member] = certificate.sequence;
    }
  }

  private judgeExecuted(
    member: MemberId, { sequence, certificate, request, result }: Executed,
  ): void {
    const before = this.told[member] ?? 0;
    if (sequence !== before + 1) {
      this.violate(`${member} has executed ${sequence} after ${before}`);
    }
    this.told[member] = sequence;
    const isProven = certificate.phase === 'commit' && certificate.sequence === sequence
      && proves({ certificate, request }, this.group);
    if (!isProven) this.violate(`${member} has executed ${sequence} without a commit certificate`);
    const fact = { view: certificate.view, digest: certificate.digest, result: result ?? '' };
    const known = this.decided.get(sequence);
    if (known === undefined) {
      this.decided.set(sequence, fact);
      this.judgeRequest(request, result !== null);
    } else if (known.digest !== fact.digest) {
      this.violate(`${member} has executed another request at ${sequence} than others`);
    } else if (known.result !== fact.result) {
      this.violate(`${member} has another result at ${sequence} than others`);
    }
  }

  /** Made by whom it says, and executed once, however often it was proposed. */
  private judgeRequest(request: Request | null, isExecuted: boolean): void {
    if (request === null) return;
    const { client, number, operation } = request;
    const name = `${client} ${number}`;
    if (isExecuted && this.executed.has(name)) {
      this.violate(`request ${number} of client ${client} was executed twice`);
    }
    if (isExecuted) this.executed.add(name);
    if (!this.isHonest(memberOfClient(client, this.group.memberCount))) return;
    if (this.submitted.get(name) !== operation) {
      this.violate(`request ${number} of client ${client} was never made`);
    }
  }

  /**
   * Everybody has the same voters, enough of them, one change after the other, and nobody honest
   * loses the vote by a lie.
   */
  private judgeVoters(member: MemberId, era: Era): void {
    const known = this.eras.find(({ view }) => view === era.view);
    if (known !== undefined) {
      if (JSON.stringify(known) === JSON.stringify(era)) return;
      return this.violate(`${member} has other voters after ${era.after} than others`);
    }
    const { voters: before, after } = this.lastEra;
    if ((this.told[member] ?? 0) < after) {
      this.violate(`${member} has changed voters who were to begin after ${after}`);
    }
    this.eras.push(era);
    if (era.voters.length < pbftLimits.voterCountMin) {
      this.violate(`only ${era.voters.length} vote after ${era.after}`);
    }
    const wronged = before.find((one) =>
      !era.voters.includes(one) && this.isHonest(one) && !this.dismissed.has(one));
    if (wronged !== undefined) this.violate(`${wronged}, honest, has lost its vote`);
  }

  private judgeCheckpoint(
    member: MemberId, { sequence, digest }: { readonly sequence: number; readonly digest: string },
  ): void {
    const known = this.checkpoints.get(sequence);
    if (known === undefined) this.checkpoints.set(sequence, digest);
    else if (known !== digest) {
      this.violate(`${member} has another state after ${sequence} than others`);
    }
  }

  /** A view goes on with all that was decided in earlier ones, or two histories will come of it. */
  private judgeView(member: MemberId, { view, stable, digests }: Entered): void {
    for (let sequence = stable + 1; ; sequence += 1) {
      const known = this.decided.get(sequence);
      if (known === undefined) return;
      if (known.view < view && known.digest !== digests[sequence - stable - 1]) {
        this.violate(`${member} has entered view ${view}, which forgets what ${sequence} was`);
      }
    }
  }

  /** An accusation must convince anybody, and never hit an honest member, whatever has crashed. */
  private judgeContradiction(member: MemberId, { votes: [first, second] }: Contradiction): void {
    const isSigned = (vote: Vote): boolean =>
      this.group.signatures.verifies(vote.member, ballotText(vote), vote.signature);
    const contradicts = first.member === second.member && first.phase === second.phase
      && first.view === second.view && first.sequence === second.sequence
      && first.digest !== second.digest && isSigned(first) && isSigned(second);
    if (!contradicts) this.violate(`${member} accuses ${first.member} without proof`);
    else if (this.isHonest(first.member)) {
      this.violate(`${first.member}, honest, has voted twice at ${first.sequence} in one view`);
    }
  }

  /** Whoever is honest may be slow, and is nothing worse. */
  private judgeFinding(by: MemberId, { member, offence }: Finding): void {
    if (offence === 'slow' || offence === 'timing' || !this.isHonest(member)) return;
    this.violate(`${by} finds ${offence} in ${member}, who is honest`);
  }

  /** A member that starts anew may know of more than it had time to tell, never of less. */
  judgeStart(member: MemberId, executed: number): void {
    this.judgeHeight(member, executed);
    this.told[member] = executed;
  }

  /** After each step: what a member has told to be executed stays so, also over a crash. */
  judgeHeight(member: MemberId, executed: number): void {
    const told = this.told[member] ?? 0;
    if (executed < told) this.violate(`${member} is at ${executed} and was at ${told}`);
  }

  /** Who votes since the last change that was ordered, or will. */
  get lastEra(): Era {
    return this.eras.at(-1) ?? this.eras[0];
  }

  get decidedCount(): number {
    return this.decided.size;
  }
}
