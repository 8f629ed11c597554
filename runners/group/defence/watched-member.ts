/**
 * A PBFT member with Byzantine detection. It is driven like ../pbft/engine.ts, plus the link of
 * each message, and does not change the engine's behaviour. Any member may submit a request to
 * remove a proven Byzantine voter; the group decides.
 */
import type { Command, MemberId } from '../engine-driver.ts';
import { memberOfClient } from '../pbft/certificates.ts';
import type { PbftOptions } from '../pbft/engine.ts';
import { PbftMember } from '../pbft/engine.ts';
import { pbftLimits } from '../pbft/limits.ts';
import type { PbftMessage, Request } from '../pbft/messages.ts';
import { ballotText, checkpointText } from '../pbft/messages.ts';
import type { DurableEntry, PbftCommand, PbftReport } from '../pbft/state.ts';
import { falselyAccused, operationOf } from '../pbft/voter-changes.ts';
import type { Heard, RelayedStatement } from './detector.ts';
import { Detector } from './detector.ts';
import type { Horizon } from './hearing.ts';
import type { Finding } from './offences.ts';
import type { StandingChange } from './reputation.ts';
import { Reputations } from './reputation.ts';

export type WatchedMessage = PbftMessage | RelayedStatement;
export type WatchReport =
  | PbftReport
  /** Reported once a minute per member and offence. */
  | { readonly kind: 'found'; readonly finding: Finding }
  /** A request to submit, so that the group decides on a proven Byzantine voter. */
  | { readonly kind: 'quarantine'; readonly member: MemberId; readonly operation: string }
  | ({ readonly kind: 'standing' } & StandingChange);
export type WatchedCommand = Command<WatchedMessage, DurableEntry, WatchReport>;

const tellEveryMs = 60_000;
/** Another change may be on its way, or no spare member there: asked again after twice the time. */
const firstPauseMs = 2_000;

interface Charge {
  readonly operation: string;
  pauseMs: number;
  nextMs: number;
}

export class WatchedMember {
  readonly engine: PbftMember;
  readonly reputations: Reputations;
  private readonly detector: Detector;
  private readonly options: PbftOptions;
  private readonly toldAtMs = new Map<string, number>();
  /** Against members that are proven to lie. */
  private readonly charges = new Map<MemberId, Charge>();
  /** What of the engine the detector knows. */
  private settled = 0;
  private view = 0;

  /** `Engine` may be a mutant. */
  constructor(options: PbftOptions, Engine: typeof PbftMember = PbftMember) {
    const { self, settings: { memberCount } } = options;
    this.options = options;
    this.engine = new Engine(options);
    this.reputations = new Reputations(memberCount);
    this.detector = new Detector({ self, memberCount });
  }

  submit(request: Omit<Request, 'signature'>, nowMs: number): WatchedCommand[] {
    return this.follow(this.engine.submit(request, nowMs), nowMs);
  }

  tick(nowMs: number): WatchedCommand[] {
    const commands = this.follow(this.engine.tick(nowMs), nowMs);
    const findings = this.tell(this.detector.tick(nowMs), nowMs);
    for (const member of this.engine.barred) this.reputations.noteConvicted(member);
    const standings = this.reputations.tick(nowMs).map((change): WatchedCommand => ({
      kind: 'report', report: { kind: 'standing', ...change } }));
    return [...commands, ...findings, ...standings, ...this.charge(nowMs)];
  }

  /** Asks for the vote of each that is proven to lie, until the group has seen the proof. */
  private charge(nowMs: number): WatchedCommand[] {
    const { isChanging, barred, era } = this.engine;
    return [...this.charges].flatMap(([member, charge]) => {
      const isOver = barred.includes(member) || !era.voters.includes(member);
      if (isOver || isChanging || nowMs < charge.nextMs) return [];
      charge.nextMs = nowMs + charge.pauseMs;
      charge.pauseMs *= 2;
      const { operation } = charge;
      return [{ kind: 'report', report: { kind: 'quarantine', member, operation } }];
    });
  }

  receive(message: WatchedMessage, nowMs: number, from: MemberId): WatchedCommand[] {
    if (message.kind === 'shown') {
      return this.obey(this.detector.hearShown(from, message, this.horizon), nowMs);
    }
    const heard = this.hear(message, nowMs, from);
    return [...this.follow(this.engine.receive(message, nowMs), nowMs), ...heard];
  }

  /** Judges what does not go on to the engine. */
  hear(message: PbftMessage, nowMs: number, from: MemberId): WatchedCommand[] {
    return this.obey(this.detector.hear(from, message, this.horizon, nowMs), nowMs);
  }

  /** The round trip to a member, as the transport or the machine's echo measures it. */
  notePath(member: MemberId, roundTripMs: number): void {
    this.detector.answerTimes.notePath(member, roundTripMs);
  }

  /** A message is on its way now; for a driver whose disk takes its time. */
  noteSent(message: WatchedMessage, nowMs: number): void {
    if (message.kind !== 'shown') this.detector.answerTimes.noteSent(message, nowMs);
  }

  private get horizon(): Horizon {
    const { group, view, stable } = this.engine;
    const { windowSize } = this.options.settings;
    return { ...group, view, stable: stable.sequence, windowSize };
  }

  /** Learns from what the engine says and does. */
  private follow(commands: readonly PbftCommand[], nowMs: number): WatchedCommand[] {
    const findings: Finding[] = [];
    for (const command of commands) {
      if (command.kind === 'send') this.noteSaid(command.message, nowMs);
      if (command.kind !== 'report') continue;
      const { report } = command;
      if (report.kind === 'view-entered') this.view = -1;
      if (report.kind === 'executed') {
        const { signatures, ...ballot } = report.certificate;
        findings.push(...this.detector.settle({ text: ballotText(ballot), signatures }));
        if (report.result === falselyAccused && report.request !== null) {
          const { memberCount } = this.options.settings;
          const member = memberOfClient(report.request.client, memberCount);
          findings.push({ offence: 'tampering', member, evidence: null });
        }
      }
    }
    if (this.view !== this.engine.view) {
      this.view = this.engine.view;
      this.detector.answerTimes.noteView(nowMs);
    }
    const { sequence, signatures, ...state } = this.engine.stable;
    if (sequence > this.settled) {
      this.settled = sequence;
      const text = checkpointText({ sequence, ...state });
      findings.push(...this.detector.settle({ text, signatures }));
    }
    return [...commands, ...this.tell(findings, nowMs)];
  }

  /** Others' requests are passed on when they have waited already. */
  private noteSaid(message: PbftMessage, nowMs: number): void {
    const { self, settings: { memberCount } } = this.options;
    const isOwn = message.kind !== 'request'
      || memberOfClient(message.request.client, memberCount) === self;
    if (isOwn) this.detector.answerTimes.noteSaid(message, nowMs);
  }

  private obey({ findings, toShow }: Heard, nowMs: number): WatchedCommand[] {
    const { self, settings: { memberCount } } = this.options;
    const others = Array.from({ length: memberCount }, (_, to) => to).filter((to) => to !== self);
    return [
      ...this.tell(findings, nowMs),
      ...toShow.flatMap((message) =>
        others.map((to): WatchedCommand => ({ kind: 'send', to, message }))),
    ];
  }

  private accuse({ member, evidence }: Finding, nowMs: number): void {
    if (evidence === null || this.charges.has(member)) return;
    const operation = operationOf({ kind: 'quarantine', evidence });
    // Two VIEW-CHANGEs with many certificates can be longer: that stays this member's knowledge.
    if (operation.length > pbftLimits.operationLengthMax) return;
    this.charges.set(member, { operation, pauseMs: firstPauseMs, nextMs: nowMs });
  }

  private tell(findings: readonly Finding[], nowMs: number): WatchedCommand[] {
    return findings.flatMap((finding) => {
      this.reputations.note(finding);
      this.accuse(finding, nowMs);
      const name = `${finding.member} ${finding.offence}`;
      if (nowMs - (this.toldAtMs.get(name) ?? -Infinity) < tellEveryMs) return [];
      this.toldAtMs.set(name, nowMs);
      return [{ kind: 'report', report: { kind: 'found', finding } }];
    });
  }
}
