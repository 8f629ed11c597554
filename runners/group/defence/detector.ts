/**
 * Detects Byzantine behaviour: events and the time in, findings out. Provable findings carry
 * evidence; the rest are one member's opinion. The engine does not depend on it: a group tolerates
 * Byzantine members without detection.
 */
import type { MemberId } from '../engine-driver.ts';
import { isMember } from '../pbft/certificates.ts';
import type { Evidence, SignedStatement } from '../pbft/evidence.ts';
import { viewChangeStatement, statementOf } from '../pbft/evidence.ts';
import type { PbftMessage } from '../pbft/messages.ts';
import { AnswerTimes } from './answer-times.ts';
import type { Horizon } from './hearing.ts';
import { isAuthorKnown, isSpoilt, judgeAuthor } from './hearing.ts';
import type { Finding, Offence } from './offences.ts';
import { ReportedProgress } from './reported-progress.ts';
import { Recent } from './recent.ts';
import { Testimony } from './testimony.ts';

/**
 * Signed statements that conflict or came in a corrupt message. They are relayed to all members,
 * because a Byzantine member may have sent each a different one.
 */
export interface RelayedStatement {
  readonly kind: 'shown';
  readonly words: readonly SignedStatement[];
}

export interface Heard {
  readonly findings: readonly Finding[];
  /** Statements to relay to all other members; each batch concerns one question. */
  readonly toShow: readonly RelayedStatement[];
}

const nothing: Heard = { findings: [], toShow: [] };

/** Silence after which a member is reported: twenty status intervals. */
export const silenceMs = 6_000;
/** Between two ticks, which come ten times a second: longer, and this member itself was away. */
const awayMs = 500;

const shownCountMax = 4_096;

export class Detector {
  readonly answerTimes = new AnswerTimes();
  private readonly memberCount: number;
  private readonly self: MemberId;
  private readonly testimony: Testimony;
  private readonly told = new ReportedProgress();
  private readonly convicted = new Set<MemberId>();
  /** Texts that were shown: once is enough. */
  private readonly shown = new Recent<true>(shownCountMax);
  private tickedAtMs = -Infinity;
  /** Since when this member listens without a break. */
  private sinceMs = 0;

  constructor(
    { self, memberCount }: { readonly self: MemberId; readonly memberCount: number },
  ) {
    this.self = self;
    this.testimony = new Testimony(memberCount);
    this.memberCount = memberCount;
  }

  /** A message that came by a member's link, before or after the engine has had it. */
  hear(from: MemberId, message: PbftMessage, horizon: Horizon, nowMs: number): Heard {
    if (!isAuthorKnown(message, horizon)) return nothing;
    const words = statementOf(message, horizon);
    const isKnown = words !== null && this.testimony.knows(words);
    const offence = (words === null ? null
      : judgeAuthor({ from, message, words, isKnown }, horizon))
      ?? (this.told.hasOvertaken(from, message) ? 'replay' : null);
    if (offence !== null) return { findings: [accuse(from, offence)], toShow: [] };
    if (message.kind === 'status') this.told.note(message, nowMs);
    if (isKnown) return nothing;
    const late = this.answerTimes.hear(from, message, nowMs);
    const findings = late === null ? [] : [accuse(from, late)];
    const isFalse = isSpoilt(message, horizon);
    if (isFalse) findings.push(accuse(from, 'tampering'));
    if (words === null) return { findings, toShow: [] };
    findings.push(...this.weigh(words));
    if (message.kind === 'new-view') {
      for (const change of message.viewChanges) {
        findings.push(...this.check(viewChangeStatement(change), horizon) ?? []);
      }
    }
    return { findings, toShow: this.choose(words, isFalse) };
  }

  /** Takes statements relayed by another member; none is its own, so each is verified. */
  hearShown(from: MemberId, { words }: RelayedStatement, horizon: Horizon): Heard {
    const findings: Finding[] = [];
    // One answer of each, and the one that began it.
    if (words.length > horizon.memberCount + 1) {
      return { findings: [accuse(from, 'tampering')], toShow: [] };
    }
    for (const one of words) {
      const found = this.check(one, horizon);
      if (found === null) return { findings: [accuse(from, 'tampering')], toShow: [] };
      findings.push(...found);
    }
    return { findings, toShow: words.flatMap((one) => this.choose(one, false)) };
  }

  /** A quorum has signed this. */
  settle(against: Evidence['against']): readonly Finding[] {
    return this.testimony.settle(against).flatMap((evidence) => this.convict(evidence));
  }

  /** Reports silent members. */
  tick(nowMs: number): readonly Finding[] {
    if (nowMs - this.tickedAtMs > awayMs) {
      this.sinceMs = nowMs;
      this.answerTimes.forget();
    }
    this.tickedAtMs = nowMs;
    return Array.from({ length: this.memberCount }, (_, member) => member).filter((member) =>
      member !== this.self
        && nowMs - Math.max(this.told.heardAtMs(member) ?? 0, this.sinceMs) > silenceMs)
      .map((member) => accuse(member, 'slow'));
  }

  /** Verifies a relayed statement; null when its author has not signed it. */
  private check(
    words: SignedStatement, { memberCount, signatures }: Horizon,
  ): readonly Finding[] | null {
    const { member, text, signature } = words;
    if (this.testimony.knows(words)) return [];
    const isSigned = isMember(member, memberCount) && signatures.verifies(member, text, signature);
    return isSigned ? this.weigh(words) : null;
  }

  private weigh(words: SignedStatement): readonly Finding[] {
    const evidence = this.testimony.note(words);
    return evidence === null ? [] : this.convict(evidence);
  }

  /** Once is enough. */
  private convict(evidence: Evidence): readonly Finding[] {
    const { member } = evidence;
    if (this.convicted.has(member)) return [];
    this.convicted.add(member);
    return [{ offence: 'equivocation', member, evidence }];
  }

  private choose(one: SignedStatement, isFalse: boolean): readonly RelayedStatement[] {
    const disputed = this.testimony.dispute(one.text, (member) => this.convicted.has(member));
    const words = (isFalse ? [one, ...disputed] : disputed).filter(({ text, member }) => {
      const name = `${member} ${text}`;
      if (this.shown.has(name)) return false;
      this.shown.set(name, true);
      return true;
    });
    return words.length === 0 ? [] : [{ kind: 'shown', words }];
  }
}

const accuse = (member: MemberId, offence: Offence): Finding =>
  ({ member, offence, evidence: null });
