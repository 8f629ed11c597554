/**
 * One seed's run of a site: a ledger that a Raft group keeps, hosts with VMs, and a control worker,
 * all in one weather. The promises of ownership are checked after each event; after the healing
 * every VM has to run.
 */
import { generateKeyPairSync } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { hostName } from '../../../contracts/identity.ts';
import type { Identity } from '../../../contracts/identity.ts';
import { timing } from '../../../contracts/limits.ts';
import type { RaftReport } from '../../../runners/group/raft/member.ts';
import type { MemberId } from '../../../runners/group/engine-driver.ts';
import { EngineDriver } from '../../../runners/group/engine-driver.ts';
import { LedgerCore } from '../../../runners/ledger/core.ts';
import { LedgerGroup } from '../../../runners/ledger/ledger-group.ts';
import type { RunResult } from '../campaign.ts';
import { cheapHash } from '../cheap-signatures.ts';
import { Random } from '../random.ts';
import { drawWeather, surroundingFaults } from '../weather.ts';
import type { Weather } from '../weather.ts';
import type { Step } from '../world.ts';
import { healedMsMax, World } from '../world.ts';
import { Caller } from './caller.ts';
import type { LedgerEngine, LedgerLife, LedgerMessage } from './caller.ts';
import { runControl } from './control.ts';
import { Guest } from './guest.ts';
import { History } from './history.ts';
import { Host } from './host.ts';
import { LedgerMember } from './member.ts';
import type { LedgerCode } from './member.ts';

const hosts = ['host-a', 'host-b', 'host-c'].map(hostName);
/** Mean time between two of a kind: VMMs that die, stalls, other leaders, other members. */
const mishapEveryMs = 4_000;
/** What the weather has to have led to, or the run shows nothing about it. */
const recoveries = ['abort', 'revert', 'declined', 'restart', 'failover'] as const;

export interface LedgerRunOptions {
  readonly seed: number;
  /** Steps before the healing. */
  readonly steps: number;
  /** Of the ledger; the world has the hosts after them, and last the control worker. */
  readonly memberCount: number;
  /** Copies with seeded mistakes in the place of the production code. */
  readonly code?: LedgerCode;
  readonly onStep?: (step: Step) => void;
}

/** Faults are rarer and longer than for an engine alone: moves get through, and leases end. */
function weatherFor(random: Random, areClocksGood: boolean): Weather {
  const every = (): number => random.pick([4_000, 10_000, 30_000]);
  return {
    ...drawWeather(random), lastsMs: random.pick([1_000, 3_000, 6_000]),
    everyMs: {
      'one-way': every(), partial: every(), split: every(), crash: every(), clock: 2_000 },
    ...(areClocksGood ? { clockRateMax: Math.sqrt(1 + timing.leaseClockRho) } : {}),
  };
}

export class LedgerRun {
  private readonly options: LedgerRunOptions;
  private readonly random: Random;
  /** No two differ by more than leases allow for. */
  private readonly areClocksGood: boolean;
  private readonly members: readonly MemberId[];
  private readonly hosts = hosts.map((name) => ({ name, keys: generateKeyPairSync('ed25519') }));
  private readonly sharedGuest = new Guest('shared', 'automatic');
  private readonly guests = new Map([
    new Guest('local', 'none'), new Guest('local', 'automatic'), this.sharedGuest,
  ].map((guest) => [guest.vm, guest]));
  private readonly violations: string[] = [];
  private readonly history = new History((what) => this.violations.push(what));
  private readonly world: World<LedgerMessage, Buffer, RaftReport, LedgerEngine>;
  /** Newest life of each member of the ledger. */
  private readonly ledgers: LedgerMember[] = [];
  private readonly mishaps = { 'vmm-died': 0, 'members-changed': 0, 'state-sent': 0, stall: 0 };
  private isHealed = false;

  constructor(options: LedgerRunOptions) {
    this.options = options;
    this.random = new Random(options.seed);
    this.areClocksGood = this.random.isHit(0.6);
    this.members = Array.from({ length: options.memberCount }, (_, member) => member);
    this.world = new World({
      EngineDriver, memberCount: options.memberCount + hosts.length + 1, random: this.random,
      weather: weatherFor(this.random, this.areClocksGood),
      start: (member, entries, life) => this.start(member, entries, life),
      onReport: (member, report) => this.noteReport(member, report),
      onStep: (step) => options.onStep?.(step),
      onFailure: (member, error) => this.fail(member, error),
    });
    this.untilHealed(() => this.killVmm());
    this.untilHealed(() => this.stall());
    this.untilHealed(() => this.handOver());
    this.untilHealed(() => this.changeMembers());
  }

  private fail(member: MemberId, error: unknown): void {
    this.violations.push(`${member} failed: ${String(error)}`);
  }

  private start(self: MemberId, entries: readonly Buffer[], life: LedgerLife): LedgerEngine {
    const { members, random, guests, options: { seed, code = { LedgerCore, LedgerGroup } } } = this;
    const onFailure = (error: unknown): void => this.fail(self, error);
    if (self < members.length) {
      const member = new LedgerMember({ code, life, self, members, seed, entries, onFailure });
      this.ledgers[self] = member;
      return member;
    }
    const host = this.hosts[self - members.length];
    const identity: Identity = host === undefined
      ? { role: 'control', name: 'control' } : { role: 'host', name: host.name };
    const onAsk = () => this.history.judgeRequest();
    const caller = new Caller({ life, identity, members, onAsk });
    const work = host === undefined
      ? runControl({ caller, random, hosts, guests, isHealed: () => this.isHealed })
      : new Host({ ...host, caller, nowMs: life.nowMs, random, guests }).run();
    work.catch(onFailure);
    return caller;
  }

  private noteReport(member: MemberId, report: RaftReport): void {
    if (report.kind === 'applied') this.history.judgeApplied(report);
    else if (report.kind === 'restored') this.mishaps['state-sent'] += 1;
    else if (report.kind === 'members' && report.voters.length < this.members.length) {
      this.mishaps['members-changed'] += 1;
    }
    this.ledgers[member]?.note(report);
  }

  private untilHealed(act: () => void): void {
    this.world.timeline.in(this.random.wait(mishapEveryMs), () => {
      if (this.isHealed) return;
      act();
      this.untilHealed(act);
    });
  }

  private killVmm(): void {
    const { vmms } = this.random.pick([...this.guests.values()]);
    if (vmms.delete(this.random.pick(hosts))) this.mishaps['vmm-died'] += 1;
  }

  /** Where it hurts most: a member of the ledger, or the host that others may take a VM from. */
  private stall(): void {
    const { random, members, history } = this;
    const owner = history.state.vm(this.sharedGuest.vm)?.entry.owner;
    const member = owner == null || random.isHit(0.4)
      ? random.pick(members) : members.length + hosts.indexOf(owner);
    this.world.stall(member, { lastsMs: random.between(1_000, 5_000) });
    this.mishaps.stall += 1;
  }

  /** The only change of leader that is sooner over than a lease. */
  private handOver(): void {
    for (const keepers of this.ledgers.flatMap(({ core }) => core?.keepers ?? [])) {
      const { id, role } = this.random.pick(keepers.view().members);
      if (role === 'voter') keepers.transfer(id);
    }
  }

  private changeMembers(): void {
    const { random, members, ledgers } = this;
    const voters = members.filter(() => random.isHit(0.85)).map((member) => member + 1);
    if (voters.length > 0) random.pick(ledgers).core?.keepers?.change(voters);
  }

  /** One event, all that the production code does about it by promises, and the guests' work. */
  private async advance(): Promise<void> {
    this.world.timeline.next();
    await nextTurn();
    for (const guest of this.guests.values()) {
      const entry = this.history.state.vm(guest.vm)?.entry;
      const broken = entry === undefined ? null : guest.work(entry, this.areClocksGood);
      if (broken !== null) this.violations.push(`${guest.vm}, ${broken}`);
    }
  }

  private isComplete(): boolean {
    return [...this.guests.values()].every((guest) => {
      const entry = this.history.state.vm(guest.vm)?.entry;
      return entry?.phase === 'owned' && guest.runningAt(entry.owner)?.stamp === entry.epoch;
    });
  }

  /** Ends at the first violation: what follows from it says nothing more. */
  async run(): Promise<RunResult> {
    const { world, violations, history, options: { seed, steps } } = this;
    while (world.stepCount < steps && violations.length === 0) await this.advance();
    this.isHealed = true;
    const isLate = world.heal();
    while (!this.isComplete() && violations.length === 0) {
      if (isLate()) violations.push(`${healedMsMax / 1000} s after the healing a VM does not run`);
      await this.advance();
    }
    const guests = [...this.guests.values()];
    const end = guests.map(({ vm, writeCount }) => [writeCount, history.state.vm(vm)?.entry.epoch]);
    return {
      seed, steps: world.stepCount, violations, decided: history.state.index,
      faultsHit: {
        ...Object.fromEntries(surroundingFaults.map((kind) => [kind, 0])),
        ...Object.fromEntries(world.faultsHit), ...this.mishaps,
        ...Object.fromEntries(recoveries.map((kind) => [kind, history.lineCounts.get(kind) ?? 0])),
        'refused-at-gate': this.sharedGuest.refusedCount,
      },
      reached: Object.fromEntries(history.lineCounts),
      stateHash: cheapHash(`${end.join()} ${world.timeline.nowMs}`).toString(16).padStart(14, '0'),
    };
  }
}
