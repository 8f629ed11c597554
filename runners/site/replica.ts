/**
 * The site's PBFT replica. Drives the engine in real time and submits this site's requests. Only
 * the machine that leads the site's own log runs it.
 */
import type { Logger } from 'pino';
import { CodedError } from '../../contracts/failures.ts';
import type { SiteName } from '../../contracts/identity.ts';
import type { SiteGroupView } from '../../contracts/sites/group.ts';
import type { SiteEvent, SiteLapse, SiteOutcome } from '../../contracts/sites/ownership.ts';
import { FrameError } from '../../lib/rpc/frames.ts';
import type {
  WatchedCommand, WatchedMessage, WatchReport,
} from '../group/defence/watched-member.ts';
import { WatchedMember } from '../group/defence/watched-member.ts';
import { founderCountOf, memberOfClient } from '../group/pbft/certificates.ts';
import type { PbftMember } from '../group/pbft/engine.ts';
import { primaryOf } from '../group/pbft/eras.ts';
import { defaultPbftSettings, pbftLimits } from '../group/pbft/limits.ts';
import type { GroupMessage } from '../group/pbft/message-schema.ts';
import { encodeMessage, messageReader } from '../group/pbft/message-schema.ts';
import type { Request, Signatures } from '../group/pbft/messages.ts';
import { requestDigest, requestText } from '../group/pbft/messages.ts';
import type { OutcomeVote } from '../group/pbft/outcomes.ts';
import { OutcomeCount, outcomeText } from '../group/pbft/outcomes.ts';
import type { DurableEntry } from '../group/pbft/state.ts';
import { SiteTable } from '../group/sites/site-ownership.ts';
import type { MemberId } from '../group/engine-driver.ts';
import { EngineDriver } from '../group/engine-driver.ts';
import { Lapses } from '../group/sites/site-lapses.ts';
import type { SitePromises } from './site-log.ts';
import { logWatch } from './watch-log.ts';

const tickEveryMs = 100;
/** Some views whose primaries are dead, one after the other. */
const answerMsMax = 10_000;
/** What a request did is known here: the others' words on it take a round trip more. */
const missedAfterMs = 500;

export interface SiteReplicaOptions {
  readonly self: MemberId;
  /** By member. */
  readonly sites: readonly SiteName[];
  readonly signatures: Signatures;
  readonly promises: SitePromises;
  /** May lose what it is given. */
  readonly send: (to: MemberId, frame: Buffer) => void;
  readonly logger: Logger;
  /** The group's history or this code is broken: the replica must stop sending. */
  readonly onBroken: (error: Error) => void;
}

interface Question {
  readonly operation: string;
  readonly resolve: (outcome: SiteOutcome) => void;
  readonly reject: (error: Error) => void;
  readonly timer: NodeJS.Timeout;
}

/** One of this site's clients (messages.ts): one request is on its way at a time. */
interface Row {
  readonly client: number;
  number: number;
  asked: Asked | null;
}

interface Asked {
  readonly question: Question;
  readonly request: Omit<Request, 'signature'>;
  readonly count: OutcomeCount;
  /** When others are asked once more for what came of it. */
  againAtMs: number | null;
}

export class SiteReplica {
  private readonly options: SiteReplicaOptions;
  private readonly memberCount: number;
  private readonly watched: WatchedMember;
  private readonly engine: PbftMember;
  private readonly lapses: Lapses;
  private readonly turns: EngineDriver<WatchedMessage, DurableEntry, WatchReport>;
  private readonly read: (frame: Buffer) => GroupMessage;
  private readonly rows: readonly Row[];
  private readonly timer: NodeJS.Timeout;
  /** What this site has said last to each client of another one. */
  private readonly said = new Map<number, OutcomeVote>();
  private waiting: Question[] = [];
  private isClosed = false;

  constructor(options: SiteReplicaOptions) {
    const { self, sites, signatures, promises, send } = options;
    const settings = {
      ...defaultPbftSettings, memberCount: sites.length,
      founderCount: founderCountOf(sites.length),
    };
    this.options = options;
    this.memberCount = sites.length;
    this.read = messageReader(settings);
    const table = new SiteTable({ sites, signatures });
    this.watched = new WatchedMember({
      self, settings, signatures, replicated: table, entries: promises.entries,
    });
    this.engine = this.watched.engine;
    this.lapses = new Lapses({
      self, sites, signatures, leaseOf: (site) => table.standingOf(site).lease,
    });
    this.turns = new EngineDriver({
      write: promises.write,
      send: (to, message) => {
        this.watched.noteSent(message, performance.now());
        send(to, encodeMessage(message));
      },
      report: (report) => this.note(report),
    });
    this.rows = Array.from({ length: pbftLimits.clientCountPerMember }, (_, row) =>
      ({ client: self + row * sites.length, number: 0, asked: null }));
    this.timer = setInterval(() => this.tick(), tickEveryMs);
  }

  private tick(): void {
    this.give((nowMs) => this.watched.tick(nowMs));
    const nowMs = performance.now();
    for (const vote of this.lapses.tick(nowMs)) this.tellAll(vote);
    for (const row of this.rows) this.askAgain(row, nowMs);
  }

  private tellAll(message: GroupMessage): void {
    const { self, sites, send } = this.options;
    const frame = encodeMessage(message);
    for (const to of sites.keys()) if (to !== self) send(to, frame);
  }

  /** Others have said what came of a request while no link led here: they say it once more. */
  private askAgain({ client, number, asked }: Row, nowMs: number): void {
    if (asked === null || this.engine.lastNumberOf(client) < number) return;
    asked.againAtMs ??= nowMs + missedAfterMs;
    if (nowMs < asked.againAtMs) return;
    asked.againAtMs = nowMs + missedAfterMs;
    const signature = this.options.signatures.sign(requestText(asked.request));
    this.tellAll({ kind: 'request', request: { ...asked.request, signature } });
  }

  /** A site that asks for what is done has missed what came of it. */
  private sayAgain(request: Request, from: MemberId): void {
    const { signatures, send } = this.options;
    const vote = this.said.get(request.client);
    if (vote === undefined || memberOfClient(request.client, this.memberCount) !== from) return;
    if (vote.digest === requestDigest(request, signatures)) send(from, encodeMessage(vote));
  }

  /** The evidence for a failover of that site's VMs; null while its lease may last. */
  lapseOf(site: SiteName): SiteLapse | null {
    return this.lapses.of(site);
  }

  /** The last event of the group's order that this site has executed. */
  get sequence(): number {
    return this.engine.executed;
  }

  get view(): number {
    return this.engine.view;
  }

  /** Returns this site's view of the group. */
  look(): SiteGroupView {
    const { options: { self, sites }, engine, watched } = this;
    const { era: { voters }, barred, view, group, isChanging, executed } = engine;
    const nameOf = (member: MemberId): SiteName => sites[member] as SiteName;
    return {
      version: 1, self: nameOf(self), primary: nameOf(primaryOf(view, group)), sequence: executed,
      isChanging, members: watched.reputations.opinions.map((opinion, member) => ({
        name: nameOf(member), hasVote: voters.includes(member), isLiar: barred.includes(member),
        ...opinion,
      })),
    };
  }

  /** The round trip to another site's machine, as its kernel answers. */
  notePath(member: MemberId, roundTripMs: number): void {
    this.watched.notePath(member, roundTripMs);
  }

  private give(event: (nowMs: number) => WatchedCommand[]): void {
    if (this.isClosed) return;
    try {
      this.turns.obey(event(performance.now()));
    } catch (error) {
      this.close();
      this.options.onBroken(error as Error);
    }
  }

  /** Takes another site's message. Throws FrameError if no honest site would send it. */
  receive(frame: Buffer, from: MemberId): void {
    const message = this.read(frame);
    // Votes for checkpoints are passed on; any other word of a third one is old, and costs work.
    if ('member' in message && message.kind !== 'checkpoint' && message.member !== from) {
      if (message.kind !== 'outcome' && message.kind !== 'lapse') {
        this.give((nowMs) => this.watched.hear(message, nowMs, from));
      }
      throw new FrameError(`it speaks for ${this.options.sites[message.member]}`);
    }
    if (message.kind === 'outcome') this.count(message);
    else if (message.kind === 'lapse') this.lapses.take(message);
    else {
      if (message.kind === 'request') this.sayAgain(message.request, from);
      this.give((nowMs) => this.watched.receive(message, nowMs, from));
    }
  }

  /**
   * Submits an event to the group and returns its outcome. Throws `ownership/unreachable` without a
   * reply: the event may have happened.
   */
  ask(event: SiteEvent): Promise<SiteOutcome> {
    return this.put(JSON.stringify(event));
  }

  private put(operation: string): Promise<SiteOutcome> {
    const { promise, resolve, reject } = Promise.withResolvers<SiteOutcome>();
    const question: Question = {
      operation, resolve, reject,
      timer: setTimeout(() => this.giveUp(question, `no answer in ${answerMsMax} ms`), answerMsMax),
    };
    if (this.isClosed) this.giveUp(question, 'another machine speaks for this site');
    else this.waiting.push(question);
    this.askNext();
    return promise;
  }

  private giveUp(question: Question, why: string): void {
    clearTimeout(question.timer);
    this.waiting = this.waiting.filter((one) => one !== question);
    for (const row of this.rows) if (row.asked?.question === question) row.asked = null;
    question.reject(new CodedError('ownership/unreachable',
      `the group of sites: ${why}; the event may have happened`));
    this.askNext();
  }

  private askNext(): void {
    if (this.isClosed) return;
    for (const row of this.rows) {
      if (row.asked !== null) continue;
      const question = this.waiting.shift();
      if (question === undefined) return;
      this.submit(row, question);
    }
  }

  private submit(row: Row, question: Question): void {
    const { client } = row;
    // Above whatever a machine that spoke before this one may have on its way.
    row.number = Math.max(Date.now(), row.number + 1, this.engine.lastNumberOf(client) + 1);
    const request = { client, number: row.number, operation: question.operation };
    const { memberCount, options: { signatures } } = this;
    const count = new OutcomeCount(request, { memberCount, signatures });
    row.asked = { question, request, count, againAtMs: null };
    this.give((nowMs) => this.watched.submit(request, nowMs));
  }

  private count(vote: OutcomeVote): void {
    const row = this.rows.find(({ asked }) => asked?.count.digest === vote.digest);
    const outcome = row?.asked?.count.add(vote) ?? null;
    if (row === undefined || row.asked === null || outcome === null) return;
    const { question } = row.asked;
    clearTimeout(question.timer);
    row.asked = null;
    question.resolve(outcome);
    this.askNext();
  }

  /** Every site judges the evidence for itself. */
  private accuse(
    { member, operation }: Extract<WatchReport, { readonly kind: 'quarantine' }>,
  ): void {
    const { logger, sites } = this.options;
    const site = sites[member];
    this.put(operation).then(
      ({ result }) => logger.warn({ site, result }, 'the sites have judged the evidence'),
      (error: unknown) => logger.info({ site, error: String(error) }, 'it is asked again'));
  }

  private note(report: WatchReport): void {
    const { logger, sites } = this.options;
    switch (report.kind) {
      case 'executed': return this.tell(report);
      case 'view-entered':
        return logger.info(
          { view: report.view, primary: sites[primaryOf(report.view, this.engine.group)] },
          'the sites have a new primary');
      case 'state-loaded':
        return logger.info({ sequence: report.certificate.sequence }, 'caught up with the sites');
      case 'quarantine': return this.accuse(report);
      default: logWatch(report, this.options);
    }
  }

  /** Says what a request did to the site that has asked. */
  private tell(
    { sequence, result, request, certificate: { digest } }:
      Extract<WatchReport, { readonly kind: 'executed' }>,
  ): void {
    if (request === null) return;
    const { self, signatures, send } = this.options;
    const site = memberOfClient(request.client, this.memberCount);
    if (result !== null) {
      const outcome = { sequence, digest, result };
      const vote: OutcomeVote = {
        kind: 'outcome', ...outcome, member: self, signature: signatures.sign(outcomeText(outcome)),
      };
      if (site === self) this.count(vote);
      else {
        this.said.set(request.client, vote);
        send(site, encodeMessage(vote));
      }
    }
    if (site !== self) return;
    // One of a machine that spoke before this one, with a higher number: ours never counts now.
    const row = this.rows.find(({ client }) => client === request.client);
    const isPassed = request.number >= (row?.number ?? 0) && row?.asked?.count.digest !== digest;
    if (row?.asked != null && isPassed) this.submit(row, row.asked.question);
  }

  close(): void {
    this.isClosed = true;
    clearInterval(this.timer);
    const asked = this.rows.flatMap((row) => (row.asked === null ? [] : [row.asked.question]));
    for (const question of [...asked, ...this.waiting]) {
      this.giveUp(question, 'another machine speaks for this site');
    }
  }
}
