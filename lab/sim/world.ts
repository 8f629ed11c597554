/**
 * A group of members in simulated surroundings. The members are production engines behind
 * production `EngineDriver`; network, disks, clocks and crashes are made here, from one seed. It
 * knows
 * nothing of what the engines decide: another kind of engine gets its world from another `start`.
 */
import type { Command, MemberId, EngineDriver } from '../../runners/group/engine-driver.ts';
import { SimulatedDisk } from './disk.ts';
import { Network } from './network.ts';
import type { Random } from './random.ts';
import { Timeline } from './timeline.ts';
import type { SurroundingFault, Weather } from './weather.ts';
import { calmWeather } from './weather.ts';

/** How often an engine hears of the time, on its own clock. */
const tickEveryMs = 100;

/** Everybody must have everything so long after the healing, on the slowest clock. */
export const healedMsMax = 600_000;

/** What the simulator needs of an engine. */
export interface SimulatedEngine<Message, Entry, Report> {
  receive(
    message: Message, nowMs: number, from: MemberId,
  ): readonly Command<Message, Entry, Report>[];
  tick(nowMs: number): readonly Command<Message, Entry, Report>[];
}

/** A step: one event delivered to one engine. */
export interface Step {
  readonly atMs: number;
  readonly member: MemberId;
  readonly what: string;
}

/** For an engine that also acts between the events that it is given, until it crashes. */
export interface Life<Message, Entry, Report> {
  /** The clock of its machine, which goes on after a crash. */
  readonly nowMs: () => number;
  /** One step of its own; nothing after the crash. */
  readonly give: (what: string, event: () => readonly Command<Message, Entry, Report>[]) => void;
}

export interface WorldOptions<
  Message extends { readonly kind: string }, Entry, Report,
  Engine extends SimulatedEngine<Message, Entry, Report>,
> {
  /** The production code that obeys engines. */
  readonly EngineDriver: typeof EngineDriver;
  readonly memberCount: number;
  readonly random: Random;
  readonly weather: Weather;
  /** Makes the engine of a member from what its disk holds; called again after each crash. */
  readonly start: (
    member: MemberId, entries: readonly Entry[], life: Life<Message, Entry, Report>,
  ) => Engine;
  readonly onReport: (member: MemberId, report: Report) => void;
  /** After each step. */
  readonly onStep: (step: Step) => void;
  /** An engine has thrown; it is started again like after a crash. */
  readonly onFailure: (member: MemberId, error: unknown) => void;
}

interface Place<Message, Entry, Report, Engine> {
  readonly member: MemberId;
  readonly disk: SimulatedDisk<Entry>;
  clock: { readonly rate: number; readonly localMs: number; readonly sinceMs: number };
  /** It falls as soon as it has begun its next write. */
  isDoomed: boolean;
  stalledUntilMs: number;
  running: { readonly engine: Engine; readonly turns: EngineDriver<Message, Entry, Report> } | null;
}

export class World<
  Message extends { readonly kind: string }, Entry, Report,
  Engine extends SimulatedEngine<Message, Entry, Report>,
> {
  readonly timeline = new Timeline();
  readonly faultsHit = new Map<SurroundingFault, number>();
  stepCount = 0;
  private readonly options: WorldOptions<Message, Entry, Report, Engine>;
  private readonly network: Network;
  private readonly places: readonly Place<Message, Entry, Report, Engine>[];
  private weather: Weather;

  constructor(options: WorldOptions<Message, Entry, Report, Engine>) {
    this.options = options;
    this.weather = options.weather;
    const { random, memberCount } = options;
    const { timeline } = this;
    const onHit = (fault: SurroundingFault): void => this.hit(fault);
    this.network = new Network({ memberCount, random, timeline, onHit }, this.weather);
    this.places = Array.from({ length: memberCount }, (_, member) => ({
      member, disk: new SimulatedDisk<Entry>(random, timeline), running: null,
      isDoomed: false, stalledUntilMs: 0,
      clock: { rate: 1, localMs: random.between(0, 10_000), sinceMs: 0 },
    }));
    for (const place of this.places) {
      this.start(place);
      this.tick(place);
    }
    for (const fault of ['one-way', 'partial', 'split', 'crash', 'clock'] as const) {
      this.planFault(fault);
    }
  }

  private hit(fault: SurroundingFault): void {
    this.faultsHit.set(fault, (this.faultsHit.get(fault) ?? 0) + 1);
  }

  private place(member: MemberId): Place<Message, Entry, Report, Engine> {
    const place = this.places[member];
    if (place === undefined) throw new RangeError(`no member ${member}`);
    return place;
  }

  /** The engine of a member, null while it is down. */
  engineOf(member: MemberId): Engine | null {
    return this.place(member).running?.engine ?? null;
  }

  private localMs({ clock }: Place<Message, Entry, Report, Engine>): number {
    return clock.localMs + (this.timeline.nowMs - clock.sinceMs) * clock.rate;
  }

  private start(place: Place<Message, Entry, Report, Engine>): void {
    const { member, disk } = place;
    const isAlive = (): boolean => place.running?.turns === turns;
    const turns: EngineDriver<Message, Entry, Report> = new this.options.EngineDriver<Message,
      Entry, Report>({
      write: (changes, whenDurable) => {
        disk.write(changes, () => {
          if (isAlive()) whenDurable();
        }, this.weather.writeMs);
        if (place.isDoomed) this.timeline.in(0, () => this.crash(place, this.absenceMs()));
      },
      send: (to, message) =>
        this.network.carry(member, to, () => this.deliver(message, { from: member, to })),
      report: (report) => this.options.onReport(member, report),
    });
    const engine = this.options.start(member, disk.read(), {
      nowMs: () => this.localMs(place),
      give: (what, event) => {
        if (isAlive()) this.give(member, what, event);
      },
    });
    place.running = { engine, turns };
  }

  private deliver(message: Message, way: Readonly<Record<'from' | 'to', MemberId>>): void {
    const stalledMs = this.place(way.to).stalledUntilMs - this.timeline.nowMs;
    if (stalledMs > 0) {
      this.timeline.in(stalledMs + this.options.random.share(), () => this.deliver(message, way));
    } else {
      this.give(way.to, message.kind, (engine, nowMs) => engine.receive(message, nowMs, way.from));
    }
  }

  /** As SIGSTOP does: it hears of no time, and afterwards of all messages, in any order. */
  stall(member: MemberId, { lastsMs }: { readonly lastsMs: number }): void {
    this.place(member).stalledUntilMs = this.timeline.nowMs + lastsMs;
  }

  /**
   * Measures the way to another member and back, as the machines answer each other without the
   * members' programs; nothing comes of it when either way loses it.
   */
  measurePath(from: MemberId, to: MemberId, note: (roundTripMs: number) => void): void {
    const sentMs = this.timeline.nowMs;
    this.network.carry(from, to, () => {
      this.network.carry(to, from, () => note(this.timeline.nowMs - sentMs));
    });
  }

  /** Delivers one event to a member's engine, if it is up: one step. */
  give(
    member: MemberId, what: string,
    event: (engine: Engine, nowMs: number) => readonly Command<Message, Entry, Report>[],
  ): void {
    const place = this.place(member);
    const { running } = place;
    if (running === null) return;
    this.stepCount += 1;
    try {
      running.turns.obey(event(running.engine, this.localMs(place)));
    } catch (error) {
      this.options.onFailure(member, error);
      this.crash(place, 1_000);
    }
    this.options.onStep({ atMs: this.timeline.nowMs, member, what });
  }

  private tick(place: Place<Message, Entry, Report, Engine>): void {
    if (place.stalledUntilMs <= this.timeline.nowMs) {
      this.give(place.member, 'tick', (engine, nowMs) => engine.tick(nowMs));
    }
    this.timeline.in(tickEveryMs / place.clock.rate, () => this.tick(place));
  }

  private absenceMs(): number {
    return this.options.random.wait(this.weather.lastsMs);
  }

  private planFault(fault: 'one-way' | 'partial' | 'split' | 'crash' | 'clock'): void {
    const { random } = this.options;
    const everyMs = this.weather.everyMs[fault];
    if (everyMs === Infinity) return;
    this.timeline.in(random.wait(everyMs), () => {
      if (this.weather.everyMs[fault] === Infinity) return;
      const place = this.place(random.below(this.options.memberCount));
      if (fault === 'crash' && random.isHit(0.2)) this.cutPower();
      else if (fault === 'crash' && random.isHit(0.5)) place.isDoomed = true;
      else if (fault === 'crash') this.crash(place, this.absenceMs());
      else if (fault === 'clock') this.bendClock(place);
      else this.network.cut(fault, this.absenceMs());
      this.planFault(fault);
    });
  }

  /** All fall at once: what the group knows is what is on its disks. */
  private cutPower(): void {
    this.hit('power-cut');
    for (const place of this.places) this.crash(place, this.absenceMs());
  }

  private bendClock(place: Place<Message, Entry, Report, Engine>): void {
    this.hit('clock');
    place.clock = {
      rate: (this.weather.clockRateMax ?? 2) ** this.options.random.between(-1, 1),
      localMs: this.localMs(place), sinceMs: this.timeline.nowMs,
    };
  }

  private crash(place: Place<Message, Entry, Report, Engine>, downMs: number): void {
    if (place.running === null) return;
    this.hit('crash');
    place.running = null;
    place.isDoomed = false;
    if (place.disk.losePower().lostCount > 0) this.hit('lost-writes');
    this.timeline.in(downMs, () => {
      if (place.running === null) this.start(place);
    });
  }

  /** Ends all faults and goes on until it is over; false when that takes longer than it may. */
  healUntil(isOver: () => boolean): boolean {
    const isLate = this.heal();
    while (!isOver()) {
      if (isLate()) return false;
      this.timeline.next();
    }
    return true;
  }

  /** Ends all faults, and starts who is down. Answers what tells that recovery takes too long. */
  heal(): () => boolean {
    this.weather = calmWeather(this.weather);
    this.network.weather = this.weather;
    this.network.heal();
    for (const place of this.places) {
      place.isDoomed = false;
      if (place.running === null) this.start(place);
    }
    const untilMs = this.timeline.nowMs + healedMsMax;
    return () => this.timeline.nowMs > untilMs;
  }
}
