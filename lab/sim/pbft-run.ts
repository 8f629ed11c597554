/**
 * One seed's run of a PBFT group: surroundings, work, liars, the checks, and the healing at the
 * end.
 */
import type { WatchedMessage, WatchReport } from
  '../../runners/group/defence/watched-member.ts';
import { WatchedMember } from '../../runners/group/defence/watched-member.ts';
import type { MemberId } from '../../runners/group/engine-driver.ts';
import { EngineDriver } from '../../runners/group/engine-driver.ts';
import { faultyMax } from '../../runners/group/pbft/certificates.ts';
import { PbftMember } from '../../runners/group/pbft/engine.ts';
import type { PbftSettings } from '../../runners/group/pbft/limits.ts';
import { defaultPbftSettings, pbftLimits } from '../../runners/group/pbft/limits.ts';
import type { DurableEntry } from '../../runners/group/pbft/state.ts';
import type { RunResult } from './campaign.ts';
import { cheapHash, cheapSignatures } from './cheap-signatures.ts';
import { Clients } from './clients.ts';
import { equivocation, Liar, liarFaults, Plot } from './liars/liar.ts';
import { agreedChange, pickExchange } from './operator.ts';
import { PbftInvariants } from './pbft-invariants.ts';
import { Random } from './random.ts';
import { Tally } from './tally.ts';
import { drawWeather, surroundingFaults } from './weather.ts';
import type { SimulatedEngine, Step } from './world.ts';
import { healedMsMax, World } from './world.ts';

/** A run that has gone wrong is stopped: what follows from it says nothing more. */
const violationCountMax = 10;
/**
 * Mean pause of a client: large groups say more for a request, and their time should pass as well.
 */
const thinkMsPerMember = 25;
/** Mean time between two changes of the voters. */
const changeEveryMs = 500;

/** The production code that a run drives, beneath liars, too. */
export interface GroupCode {
  readonly PbftMember: typeof PbftMember;
  readonly EngineDriver: typeof EngineDriver;
}

export interface PbftRunOptions {
  readonly seed: number;
  /** Steps before the healing. */
  readonly steps: number;
  /** Those that vote at the beginning; up to two more may get a vote later. */
  readonly memberCount: number;
  readonly liarCount: number;
  /** Copies with seeded mistakes in the place of the production code. */
  readonly code?: GroupCode;
  readonly onStep?: (step: Step) => void;
}

/** Small windows and little patience, so that a short run sees many checkpoints and views. */
const settingsFor = (
  founderCount: number, spareCount: number, random: Random,
): PbftSettings => ({
  ...defaultPbftSettings, founderCount, memberCount: founderCount + spareCount,
  checkpointEvery: 8, windowSize: 16,
  requestTimeoutMs: random.pick([200, 500, 1_000]),
});

type Engine = SimulatedEngine<WatchedMessage, DurableEntry, WatchReport>;

export class PbftRun {
  private readonly options: PbftRunOptions;
  private readonly random: Random;
  private readonly settings: PbftSettings;
  private readonly invariants: PbftInvariants;
  private readonly world: World<WatchedMessage, DurableEntry, WatchReport, Engine>;
  /** Newest engine of each honest member. */
  private readonly honest: PbftMember[] = [];
  /** Neighbours, so that their turns as primary follow each other. */
  private readonly liars: ReadonlySet<MemberId>;
  /** No more liars than the group must bear. */
  private readonly isBorne: boolean;
  /** Honest members watch each other, which must change nothing and accuse nobody honest. */
  private readonly isWatched: boolean;
  private readonly honestMembers: readonly MemberId[];
  private readonly plot: Plot;
  private readonly clients: Clients;
  private readonly reached = new Map<string, number>();
  private hash = 0;
  private isHealing = false;

  constructor(options: PbftRunOptions) {
    const { seed, memberCount: founderCount, liarCount } = options;
    this.options = options;
    this.random = new Random(seed);
    this.isBorne = liarCount <= faultyMax(founderCount);
    const spareCount = this.isBorne ? this.random.below(3) : 0;
    this.isWatched = this.isBorne && this.random.isHit(0.3);
    this.settings = settingsFor(founderCount, spareCount, this.random);
    const { memberCount } = this.settings;
    const firstLiar = this.random.below(founderCount);
    this.liars = new Set(Array.from({ length: liarCount }, (_, liar) =>
      (firstLiar + liar) % founderCount));
    this.honestMembers = Array.from({ length: memberCount }, (_, member) => member)
      .filter((member) => this.isHonest(member));
    const outsider = { memberCount, signatures: cheapSignatures(-1) };
    this.invariants = new PbftInvariants(
      outsider, founderCount, (member) => this.isHonest(member));
    this.plot = new Plot({
      random: this.random, honest: this.honestMembers,
      only: this.isBorne ? [] : [equivocation],
    });
    const countPerMember = 1 + this.random.below(pbftLimits.clientCountPerMember);
    this.world = new World({
      EngineDriver: options.code?.EngineDriver ?? EngineDriver,
      memberCount, random: this.random, weather: drawWeather(this.random),
      start: (member, entries) => this.start(member, entries),
      onReport: (member, report) => this.noteReport(member, report),
      onStep: (step) => this.noteStep(step),
      onFailure: (member, error) => {
        if (this.isHonest(member)) this.invariants.violate(`${member} failed: ${String(error)}`);
      },
    });
    this.clients = new Clients({
      random: this.random, timeline: this.world.timeline, memberCount, countPerMember,
      isHonest: (member) => this.isHonest(member), thinkMs: thinkMsPerMember * memberCount,
      lastNumberAt: (member, client) => this.runningAt(member)?.lastNumberOf(client) ?? null,
      submit: (member, request) => this.world.give(member, 'submit', (_engine, nowMs) =>
        this.honest[member]?.submit(request, nowMs) ?? []),
      onNew: (request) => this.invariants.noteSubmitted(request),
    });
    if (this.hasSpares) this.planChange();
  }

  private get hasSpares(): boolean {
    return this.settings.memberCount > this.options.memberCount;
  }

  private isHonest(member: MemberId): boolean {
    return !this.liars.has(member);
  }

  private start(self: MemberId, entries: readonly DurableEntry[]): Engine {
    const { settings, random, plot } = this;
    const signatures = cheapSignatures(self);
    const { code } = this.options;
    const Engine = code?.PbftMember ?? PbftMember;
    if (!this.isHonest(self)) {
      const makeHonest = (): PbftMember =>
        new Engine({ self, settings, signatures, replicated: new Tally(), entries: [] });
      return new Liar({ self, settings, signatures, random, plot, makeHonest });
    }
    const options = { self, settings, signatures, replicated: new Tally(), entries };
    const watched = this.isWatched ? new WatchedMember(options, Engine) : null;
    const engine = watched?.engine ?? new Engine(options);
    this.invariants.judgeStart(self, engine.executed);
    this.honest[self] = engine;
    return watched ?? engine;
  }

  /** The engine of an honest member, null while it is down. */
  private runningAt(member: MemberId): PbftMember | null {
    return this.world.engineOf(member) === null ? null : this.honest[member] ?? null;
  }

  private noteReport(member: MemberId, report: WatchReport): void {
    this.reached.set(report.kind, (this.reached.get(report.kind) ?? 0) + 1);
    if (this.isHonest(member)) this.invariants.judgeReport(member, report);
    if (report.kind !== 'executed') return;
    this.mix(`${member} ${report.sequence} ${report.certificate.digest}`);
  }

  private mix(text: string): void {
    this.hash = cheapHash(text, this.hash | 0);
  }

  private noteStep(step: Step): void {
    this.hash = (Math.imul(this.hash | 0, 31) + step.member + Math.floor(step.atMs * 1024)) | 0;
    const engine = this.honest[step.member];
    if (engine !== undefined) this.invariants.judgeHeight(step.member, engine.executed);
    this.options.onStep?.(step);
  }

  private planChange(): void {
    this.world.timeline.in(this.random.wait(changeEveryMs), () => {
      if (this.isHealing) return;
      this.changeVoters();
      this.planChange();
    });
  }

  /**
   * The honest voters agree on who comes after those that were ordered last. What comes too late,
   * or before these have begun, is refused.
   */
  private changeVoters(): void {
    const { random, invariants: { lastEra }, settings: { memberCount } } = this;
    const members = { memberCount, isHonest: (member: MemberId) => this.isHonest(member) };
    const by = random.pick(this.honestMembers);
    const exchange = pickExchange(random, lastEra, members);
    if (exchange === null) return;
    this.invariants.noteAgreed(exchange);
    this.clients.wish(by, agreedChange(lastEra, exchange, members));
  }

  /** Every honest member has executed every honest request, and nobody waits for a vote. */
  private isComplete(): boolean {
    return this.honestMembers.every((member) =>
      this.clients.isDoneAt(member) && this.runningAt(member)?.isChanging === false);
  }

  private get isBroken(): boolean {
    return this.invariants.violations.length >= violationCountMax;
  }

  run(): RunResult {
    const { steps, seed } = this.options;
    const { world, invariants } = this;
    while (world.stepCount < steps && !this.isBroken) world.timeline.next();
    if (this.isBorne && !this.isBroken) this.heal();
    return {
      seed, steps: world.stepCount, violations: invariants.violations,
      faultsHit: this.faultsHit(), reached: Object.fromEntries(this.reached),
      decided: invariants.decidedCount, stateHash: this.stateHash(),
    };
  }

  /** Also of the kinds that should have hit and did not. */
  private faultsHit(): Record<string, number> {
    const { liarCount } = this.options;
    const lies = this.isBorne ? liarFaults : [equivocation.name];
    const kinds = [...surroundingFaults, ...(liarCount === 0 ? [] : lies)];
    return {
      ...Object.fromEntries(kinds.map((kind) => [kind, 0])),
      ...Object.fromEntries(this.world.faultsHit), ...Object.fromEntries(this.plot.faultsHit),
    };
  }

  private heal(): void {
    this.isHealing = true;
    // Nothing is asked for after it: the group gets to its next voters by itself.
    if (this.hasSpares) this.changeVoters();
    this.clients.end();
    if (!this.world.healUntil(() => this.isComplete() || this.isBroken)) {
      this.invariants.violate(
        `requests or voters still wait ${healedMsMax / 1000} s after the healing`);
    }
  }

  private stateHash(): string {
    return cheapHash(`${this.hash} ${this.world.timeline.nowMs}`).toString(16).padStart(14, '0');
  }
}
