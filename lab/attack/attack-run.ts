/**
 * One attack on a group of members that watch each other, on a path of one length: what they find,
 * whom they accuse, and how the group gets on meanwhile. The group's history is judged as in
 * `npm run sim`.
 */
import { PbftMember } from '../../runners/group/pbft/engine.ts';
import type { PbftSettings } from '../../runners/group/pbft/limits.ts';
import { defaultPbftSettings } from '../../runners/group/pbft/limits.ts';
import type { Finding, Offence } from '../../runners/group/defence/offences.ts';
import type { WatchedMessage, WatchReport } from '../../runners/group/defence/watched-member.ts';
import { WatchedMember } from '../../runners/group/defence/watched-member.ts';
import type { MemberId } from '../../runners/group/engine-driver.ts';
import { EngineDriver } from '../../runners/group/engine-driver.ts';
import type { DurableEntry } from '../../runners/group/pbft/state.ts';
import { cheapSignatures } from '../sim/cheap-signatures.ts';
import { Clients } from '../sim/clients.ts';
import { Liar, Plot } from '../sim/liars/liar.ts';
import { PbftInvariants } from '../sim/pbft-invariants.ts';
import { Random } from '../sim/random.ts';
import { Tally } from '../sim/tally.ts';
import type { Weather } from '../sim/weather.ts';
import type { SimulatedEngine } from '../sim/world.ts';
import { World } from '../sim/world.ts';
import type { Attack } from './catalogue.ts';
import { isHidden } from './catalogue.ts';

/** Each honest member has two clients that ask once a second. */
const countPerMember = 2;
const thinkMs = 1_000;
const measurePathEveryMs = 1_000;

export interface AttackRunOptions {
  readonly seed: number;
  /** Null: nobody lies, so that every accusation is false. */
  readonly attack: Attack | null;
  readonly roundTripMs: number;
  readonly lossRate: number;
  /** Simulated time. */
  readonly lastsMs: number;
  /** Voters when nobody lies; else it follows from the attack. */
  readonly voterCount?: number;
  /** A copy with seeded mistakes in the place of the production code. */
  readonly code?: { readonly WatchedMember: typeof WatchedMember };
}

export interface AttackResult {
  readonly seed: number;
  readonly attack: string;
  readonly roundTripMs: number;
  /** Every liar was accused by somebody honest; `proven`: with evidence for anybody. */
  readonly isFound: boolean;
  readonly isProven: boolean;
  readonly offences: readonly Offence[];
  /** After the first lie; null: not all of them, or never. */
  readonly foundAfterMs: number | null;
  /** Until no honest member counts a liar's vote any more. */
  readonly quarantinedAfterMs: number | null;
  readonly falseAccusations: readonly string[];
  readonly honestHours: number;
  /** Requests of honest members that were executed, and the longest time without one. */
  readonly executedPerSecond: number;
  readonly longestPauseMs: number;
  readonly violations: readonly string[];
}

/** A path with jitter of a quarter; one message in a hundred takes up to twice as long. */
const weatherOf = ({ roundTripMs, lossRate }: AttackRunOptions): Weather => ({
  lossRate, duplicationRate: lossRate / 10,
  delayMs: [roundTripMs * 0.45, roundTripMs * 0.6], lateMs: roundTripMs, writeMs: [0.2, 5],
  everyMs: {
    'one-way': Infinity, partial: Infinity, split: Infinity, crash: Infinity, clock: Infinity },
  lastsMs: 0,
});

type Engine = SimulatedEngine<WatchedMessage, DurableEntry, WatchReport>;

export class AttackRun {
  private readonly options: AttackRunOptions;
  private readonly random: Random;
  private readonly settings: PbftSettings;
  private readonly liars: ReadonlySet<MemberId>;
  /** Those of them that can be found. */
  private readonly sought: readonly MemberId[];
  private readonly plot: Plot;
  private readonly invariants: PbftInvariants;
  private readonly world: World<WatchedMessage, DurableEntry, WatchReport, Engine>;
  private readonly clients: Clients;
  private readonly honest = new Map<MemberId, WatchedMember>();
  private readonly foundAtMs = new Map<MemberId, number>();
  private readonly proven = new Set<MemberId>();
  private readonly offences = new Set<Offence>();
  private readonly falseAccusations = new Set<string>();
  private firstLieAtMs: number | null = null;
  private quarantinedAtMs: number | null = null;
  private executedCount = 0;
  private executedAtMs = 0;
  private longestPauseMs = 0;
  /** The highest sequence that somebody honest has executed. */
  private height = 0;

  constructor(options: AttackRunOptions) {
    const { seed, attack, voterCount = 4 } = options;
    this.options = options;
    this.random = new Random(seed);
    const liarCount = attack?.liars.length ?? 0;
    const founderCount = liarCount === 2 ? 7 : voterCount;
    const memberCount = founderCount + 1;
    this.settings = { ...defaultPbftSettings, founderCount, memberCount };
    const first = attack?.place === 'backup' ? 1 + this.random.below(founderCount - 1) : 0;
    this.liars = new Set(Array.from({ length: liarCount }, (_, liar) =>
      (first + liar) % founderCount));
    this.sought = [...this.liars].filter((_, liar) => {
      const strategy = attack?.liars[liar];
      return strategy !== undefined && !isHidden(strategy);
    });
    const isHonest = (member: MemberId): boolean => !this.liars.has(member);
    this.invariants = new PbftInvariants(
      { memberCount, signatures: cheapSignatures(-1) }, founderCount, isHonest);
    this.plot = new Plot({
      random: this.random, only: attack?.liars ?? [],
      honest: Array.from({ length: memberCount }, (_, member) => member).filter(isHonest),
    });
    this.world = new World({
      EngineDriver, memberCount, random: this.random, weather: weatherOf(options),
      start: (member, entries) => this.start(member, entries),
      onReport: (member, report) => this.noteReport(member, report),
      onStep: ({ atMs }) => this.noteStep(atMs),
      onFailure: (member, error) => this.invariants.violate(`${member} failed: ${String(error)}`),
    });
    this.clients = new Clients({
      random: this.random, timeline: this.world.timeline, memberCount, countPerMember, isHonest,
      thinkMs,
      lastNumberAt: (member, client) =>
        this.honest.get(member)?.engine.lastNumberOf(client) ?? null,
      submit: (member, request) => this.world.give(member, 'submit', (_engine, nowMs) =>
        this.honest.get(member)?.submit(request, nowMs) ?? []),
      onNew: (request) => this.invariants.noteSubmitted(request),
    });
    this.measurePaths();
  }

  private start(self: MemberId, entries: readonly DurableEntry[]): Engine {
    const { settings, random, plot } = this;
    const signatures = cheapSignatures(self);
    const options = { self, settings, signatures, replicated: new Tally(), entries };
    if (this.liars.has(self)) {
      const makeHonest = (): PbftMember =>
        new PbftMember({ ...options, replicated: new Tally(), entries: [] });
      return new Liar({ self, settings, signatures, random, plot, makeHonest });
    }
    const member = new (this.options.code?.WatchedMember ?? WatchedMember)(options);
    this.honest.set(self, member);
    return member;
  }

  private measurePaths(): void {
    for (const [from, member] of this.honest) {
      for (let to = 0; to < this.settings.memberCount; to += 1) {
        if (to === from) continue;
        this.world.measurePath(from, to, (roundTripMs) => member.notePath(to, roundTripMs));
      }
    }
    this.world.timeline.in(measurePathEveryMs, () => this.measurePaths());
  }

  private noteReport(member: MemberId, report: WatchReport): void {
    if (this.liars.has(member)) return;
    if (report.kind === 'found') this.noteFinding(member, report.finding);
    else if (report.kind === 'quarantine') this.clients.wish(member, report.operation);
    else this.invariants.judgeReport(member, report);
    if (report.kind === 'executed' && report.sequence > this.height) {
      this.height = report.sequence;
      if (report.result === null) return;
      const { nowMs } = this.world.timeline;
      this.executedCount += 1;
      this.longestPauseMs = Math.max(this.longestPauseMs, nowMs - this.executedAtMs);
      this.executedAtMs = nowMs;
    }
  }

  private noteFinding(by: MemberId, { member, offence, evidence }: Finding): void {
    if (!this.liars.has(member)) {
      this.falseAccusations.add(`${by} finds ${offence} in ${member}`);
      return;
    }
    this.offences.add(offence);
    if (!this.foundAtMs.has(member)) this.foundAtMs.set(member, this.world.timeline.nowMs);
    if (evidence !== null) this.proven.add(member);
  }

  private noteStep(nowMs: number): void {
    if (this.firstLieAtMs === null && this.plot.faultsHit.size > 0) this.firstLieAtMs = nowMs;
    if (this.quarantinedAtMs !== null || !this.isProven) return;
    const isOver = [...this.honest.values()].every(({ engine }) =>
      engine.era.voters.every((voter) => !this.sought.includes(voter)));
    if (isOver) this.quarantinedAtMs = nowMs;
  }

  private get isProven(): boolean {
    return this.sought.length > 0 && this.sought.every((liar) => this.proven.has(liar));
  }

  run(): AttackResult {
    const { seed, attack, roundTripMs, lastsMs } = this.options;
    const { timeline } = this.world;
    while (timeline.nowMs < lastsMs) timeline.next();
    const { sought, foundAtMs, firstLieAtMs, quarantinedAtMs, isProven } = this;
    const isFound = sought.length > 0 && sought.every((liar) => foundAtMs.has(liar));
    const sinceLie = (atMs: number): number => Math.round(atMs - (firstLieAtMs ?? atMs));
    return {
      seed, attack: attack?.name ?? 'nobody lies', roundTripMs,
      isFound, isProven,
      offences: [...this.offences].toSorted(),
      foundAfterMs: isFound ? sinceLie(Math.max(...foundAtMs.values())) : null,
      quarantinedAfterMs: quarantinedAtMs === null ? null : sinceLie(quarantinedAtMs),
      falseAccusations: [...this.falseAccusations],
      honestHours: this.honest.size * lastsMs / 3_600_000,
      executedPerSecond: this.executedCount / lastsMs * 1_000,
      longestPauseMs: Math.round(Math.max(this.longestPauseMs, lastsMs - this.executedAtMs)),
      violations: this.invariants.violations,
    };
  }
}
