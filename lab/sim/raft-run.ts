/**
 * One seed's run of a Raft group: surroundings, work, changes of members, the checks, and the
 * healing at the end.
 */
import type { RaftCommand, RaftMessage, RaftReport } from '../../runners/group/raft/member.ts';
import type { MemberId } from '../../runners/group/engine-driver.ts';
import { EngineDriver } from '../../runners/group/engine-driver.ts';
import type { RunResult } from './campaign.ts';
import { cheapHash } from './cheap-signatures.ts';
import { RaftInvariants } from './raft-invariants.ts';
import { RaftPlace } from './raft-place.ts';
import { Random } from './random.ts';
import { drawWeather, surroundingFaults } from './weather.ts';
import type { Step } from './world.ts';
import { healedMsMax, World } from './world.ts';

/** A run that has gone wrong is stopped: what follows from it says nothing more. */
const violationCountMax = 10;
const clientCount = 6;
/** Mean pause of a client between two proposals or reads. */
const thinkMs = 150;
/** Mean time between changes of members, and between leaders that hand over. */
const operatorMs = 4_000;

export interface RaftRunOptions {
  readonly seed: number;
  /** Steps before the healing. */
  readonly steps: number;
  /** Machines; some of them join later. */
  readonly memberCount: number;
  readonly onStep?: (step: Step) => void;
  /** Seeded mistakes: another `EngineDriver`, or commands that are not what the engine wanted. */
  readonly code?: {
    readonly EngineDriver?: typeof EngineDriver;
    readonly spoil?: (commands: RaftCommand[]) => RaftCommand[];
  };
}

interface Client {
  /** Its proposal on the way; null when there is none. */
  proposal: { readonly number: number; readonly member: MemberId; index: number; term: number }
    | null;
  /** Decided since the healing. */
  isServed: boolean;
}

export class RaftRun {
  private readonly options: RaftRunOptions;
  private readonly random: Random;
  private readonly founders: readonly MemberId[];
  private readonly invariants = new RaftInvariants();
  private readonly world: World<RaftMessage, Buffer, RaftReport, RaftPlace>;
  /** Newest life of each member. */
  private readonly places: RaftPlace[] = [];
  private readonly clients: readonly Client[];
  private readonly reached = new Map<string, number>();
  /** By number: what was decided when the read was asked for. */
  private readonly reads = new Map<number, number>();
  private readonly compactEvery: number;
  private number = 0;
  private isHealed = false;
  private hash = 0;

  constructor(options: RaftRunOptions) {
    const { seed, memberCount } = options;
    this.options = options;
    this.random = new Random(seed);
    const joinerCount = this.random.below(Math.ceil(memberCount / 2));
    this.founders = this.everybody().slice(joinerCount);
    this.compactEvery = this.random.pick([10, 50, 400]);
    this.world = new World({
      EngineDriver: options.code?.EngineDriver ?? EngineDriver,
      memberCount, random: this.random, weather: drawWeather(this.random),
      start: (member, entries) => this.start(member, entries),
      onReport: (member, report) => this.noteReport(member, report),
      onStep: (step) => this.noteStep(step),
      onFailure: (member, error) => this.invariants.violate(`${member} failed: ${String(error)}`),
    });
    this.clients = Array.from({ length: clientCount }, () => ({ proposal: null, isServed: false }));
    for (const client of this.clients) this.every(thinkMs, () => this.work(client));
    this.every(operatorMs, () => this.changeMembers());
    this.every(operatorMs, () => this.handOver());
  }

  private everybody(): MemberId[] {
    return Array.from({ length: this.options.memberCount }, (_, member) => member);
  }

  private every(meanMs: number, act: () => void): void {
    this.world.timeline.in(this.random.wait(meanMs), () => {
      act();
      this.every(meanMs, act);
    });
  }

  private start(self: MemberId, entries: readonly Buffer[]): RaftPlace {
    const { invariants, options, founders, compactEvery } = this;
    const place = new RaftPlace({
      self, entries, seed: options.seed, compactEvery, keptEntryCount: 5,
      founders: founders.includes(self) ? founders : [],
      pass: (commands) => {
        const passed = options.code?.spoil?.(commands) ?? commands;
        for (const command of passed) invariants.judgeCommand(self, command);
        return passed;
      },
    });
    invariants.judgeStart(self, entries, place.base);
    this.places[self] = place;
    return place;
  }

  private reach(what: string): void {
    this.reached.set(what, (this.reached.get(what) ?? 0) + 1);
  }

  private noteReport(member: MemberId, report: RaftReport): void {
    const { world, invariants } = this;
    const place = this.places[member] as RaftPlace;
    this.reach(report.kind);
    place.note(report);
    invariants.judgeReport(member, report, place.state);
    if (report.kind === 'written') {
      world.give(member, 'durable', (engine) => engine.durable(report.number));
    } else if (report.kind === 'readable') {
      invariants.judgeRead(member, { floor: this.reads.get(report.number) ?? 0 });
      this.reads.delete(report.number);
    } else if (report.kind === 'applied') {
      this.mix(`${member} ${report.index} ${report.term}`);
      this.answerClients(member, report);
    } else if (report.kind === 'accepted') {
      const client = this.clients.find(({ proposal }) => proposal?.number === report.number);
      if (client?.proposal != null) Object.assign(client.proposal, report);
    }
  }

  private answerClients(
    member: MemberId, { index, term }: { readonly index: number; readonly term: number },
  ): void {
    for (const client of this.clients) {
      const { proposal } = client;
      if (proposal?.member !== member || proposal.index !== index) continue;
      if (proposal.term === term) {
        this.reach('acknowledged');
        client.isServed ||= this.isHealed;
      }
      client.proposal = null;
    }
  }

  private mix(text: string): void {
    this.hash = cheapHash(text, this.hash | 0);
  }

  private noteStep(step: Step): void {
    this.hash = (Math.imul(this.hash | 0, 31) + step.member + Math.floor(step.atMs * 1024)) | 0;
    if (step.what === 'take-over') this.reach(step.what);
    this.options.onStep?.(step);
  }

  /** A member that believes to lead; there may be several. */
  private leader(): MemberId | null {
    const leaders = this.everybody()
      .filter((member) => this.world.engineOf(member)?.leads === true);
    return leaders.length === 0 ? null : this.random.pick(leaders);
  }

  /** A client asks a leader for something new; what has not come back by then it gives up. */
  private work(client: Client): void {
    const leader = this.leader();
    if (leader === null || client.isServed) return;
    this.number += 1;
    const { number, invariants } = this;
    if (this.random.isHit(0.3)) {
      this.reads.set(number, invariants.decidedIndex);
      this.world.give(leader, 'read', (engine) => engine.read(number));
      return;
    }
    client.proposal = { number, member: leader, index: 0, term: 0 };
    invariants.noteProposed(`work ${number}`);
    this.world.give(leader, 'propose', (engine) => engine.propose(number, `work ${number}`));
  }

  /** Any members by chance while there are faults, all of them as voters afterwards. */
  private changeMembers(): void {
    const leader = this.leader();
    if (leader === null) return;
    const others = this.everybody().filter((member) => member !== leader);
    const voters = others.filter(() => this.isHealed || this.random.isHit(0.7));
    const learners = others.filter((member) => !voters.includes(member) && this.random.isHit(0.5));
    this.number += 1;
    this.world.give(leader, 'change-members', (engine) =>
      engine.changeMembers(this.number, { voters: [leader, ...voters], learners }));
  }

  private handOver(): void {
    const leader = this.leader();
    if (leader === null || this.isHealed) return;
    const to = this.random.below(this.options.memberCount);
    this.world.give(leader, 'hand-over', (engine) => engine.transfer(to));
  }

  /** True when all machines are voters and every one has applied everything. */
  private isComplete(): boolean {
    const places = this.everybody().map((member) => this.world.engineOf(member));
    const leader = places.find((place) => place?.role.isSettled === true);
    return leader?.members.voters.length === places.length && leader.members.leaving.length === 0
      && this.clients.every(({ isServed }) => isServed)
      && places.every((place) => place?.applied === this.invariants.decidedIndex);
  }

  private get isBroken(): boolean {
    return this.invariants.violations.length >= violationCountMax;
  }

  run(): RunResult {
    const { steps, seed } = this.options;
    const { world, invariants } = this;
    try {
      while (world.stepCount < steps && !this.isBroken) world.timeline.next();
      if (!this.isBroken) this.heal();
    } catch (error) {
      invariants.violate(`a member can't begin with what its disk has: ${String(error)}`);
    }
    return {
      seed, steps: world.stepCount, violations: invariants.violations,
      faultsHit: this.faultsHit(), reached: Object.fromEntries(this.reached),
      decided: invariants.decidedIndex,
      stateHash: cheapHash(`${this.hash} ${world.timeline.nowMs}`).toString(16).padStart(14, '0'),
    };
  }

  /** Also of the kinds that should have hit and did not. */
  private faultsHit(): Record<string, number> {
    const { reached } = this;
    return {
      ...Object.fromEntries(surroundingFaults.map((kind) => [kind, 0])),
      ...Object.fromEntries(this.world.faultsHit),
      'members-changed': reached.get('members') ?? 0,
      'leader-replaced': reached.get('take-over') ?? 0,
      'state-sent': reached.get('restored') ?? 0,
    };
  }

  private heal(): void {
    this.isHealed = true;
    if (!this.world.healUntil(() => this.isComplete() || this.isBroken)) {
      this.invariants.violate(`${healedMsMax / 1000} s after the healing somebody lacks something`);
    }
  }
}
