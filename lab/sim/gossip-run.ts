/**
 * One seed's run of many runners that gossip: they meet, then some of them die, and what the others
 * believe is compared with what is true. Datagrams get lost and take their time.
 */
import { setImmediate as rest } from 'node:timers/promises';
import { quantile } from '../../lib/quantile.ts';
import type { GossipCommand, GossipReport } from '../../runners/gossip/member.ts';
import { GossipMember, tickEveryMs } from '../../runners/gossip/member.ts';
import { sealBytes } from '../../runners/gossip/sealed-datagrams.ts';
import { Random } from './random.ts';
import { Timeline } from './timeline.ts';

/** Of IPv4 and UDP, and what a runner adds, for each datagram. */
const headBytes = 28 + sealBytes;
/** Runners start within this time, as after a power cut. */
const startsWithinMs = 5_000;
/** From then on, when the starts have been forgotten, the traffic is measured. */
const calmAtMs = 45_000;
const diesFromMs = 60_000;
const diesUntilMs = 80_000;
/** Whoever is dead must be missed by all by then. */
const endsAtMs = 110_000;
/** Simulated time after which Node may free the memory of datagrams. */
const restEveryMs = 1_000;

export interface GossipRunOptions {
  readonly seed: number;
  readonly memberCount: number;
  /** Of all datagrams. */
  readonly lossShare: number;
}

export interface GossipResult {
  readonly kind: 'gossip';
  readonly seed: number;
  readonly members: number;
  readonly lossShare: number;
  /** From the last start until everybody knew everybody; null when it took until a death. */
  readonly metAfterMs: number | null;
  /** Reports that a runner is gone while it was there, of all pairs of runners. */
  readonly falseDeaths: number;
  readonly dead: number;
  /** From a death until another runner reports it, over all pairs. */
  readonly detectionMsP50: number;
  readonly detectionMsP99: number;
  readonly detectionMsMax: number;
  /** Pairs of a living and a dead runner of which the first has not missed the other by the end. */
  readonly unnoticed: number;
  /** What a runner sends while nothing happens, and on average over the whole run. */
  readonly calmBytesPerSecond: number;
  readonly bytesPerSecond: number;
}

interface Place {
  readonly id: number;
  readonly member: GossipMember;
  readonly up: Set<number>;
  isRunning: boolean;
  diedAtMs: number | null;
}

export class GossipRun {
  private readonly options: GossipRunOptions;
  private readonly random: Random;
  private readonly timeline = new Timeline();
  private readonly places: Place[] = [];
  private readonly detectionsMs: number[] = [];
  private falseDeaths = 0;
  private knownPairs = 0;
  private metAtMs: number | null = null;
  private sentBytes = 0;
  private calmBytes = 0;

  constructor(options: GossipRunOptions) {
    const { seed, memberCount } = options;
    this.options = options;
    this.random = new Random(seed);
    const known = Array.from({ length: memberCount }, (_, at) => at + 1);
    for (const id of known) {
      const member = new GossipMember({ id, life: 1, known, seed: this.random.word() });
      const place: Place = { id, member, up: new Set(), isRunning: false, diedAtMs: null };
      this.places.push(place);
      this.timeline.in(this.random.between(0, startsWithinMs), () => {
        place.isRunning = true;
        this.tick(place);
      });
    }
    const deadCount = Math.max(1, Math.round(memberCount / 100));
    for (const place of this.places.slice(0, deadCount)) {
      this.timeline.in(this.random.between(diesFromMs, diesUntilMs), () => {
        place.isRunning = false;
        place.diedAtMs = this.timeline.nowMs;
      });
    }
  }

  private get nowMs(): number {
    return Math.floor(this.timeline.nowMs);
  }

  private tick(place: Place): void {
    if (!place.isRunning) return;
    this.obey(place, place.member.tick(this.nowMs));
    this.timeline.in(tickEveryMs, () => this.tick(place));
  }

  private obey(place: Place, commands: readonly GossipCommand[]): void {
    for (const command of commands) {
      if (command.kind === 'send') this.carry(command);
      else if (command.kind === 'report') this.note(place, command.report);
    }
  }

  private carry({ to, message }: Extract<GossipCommand, { readonly kind: 'send' }>): void {
    const bytes = message.length + headBytes;
    this.sentBytes += bytes;
    const { nowMs } = this.timeline;
    if (nowMs >= calmAtMs && nowMs < diesFromMs) this.calmBytes += bytes;
    const place = this.places[to - 1];
    if (place === undefined || this.random.isHit(this.options.lossShare)) return;
    this.timeline.in(0.2 + this.random.wait(2), () => {
      if (place.isRunning) this.obey(place, place.member.receive(message, this.nowMs));
    });
  }

  private note(place: Place, { kind, id }: GossipReport): void {
    const { nowMs } = this.timeline;
    if (kind === 'up') place.up.add(id);
    else place.up.delete(id);
    this.knownPairs += kind === 'up' ? 1 : -1;
    const { memberCount } = this.options;
    if (this.knownPairs === memberCount * (memberCount - 1)) this.metAtMs ??= nowMs;
    if (kind === 'up') return;
    const diedAtMs = this.places[id - 1]?.diedAtMs ?? null;
    if (diedAtMs === null) this.falseDeaths += 1;
    else this.detectionsMs.push(nowMs - diedAtMs);
  }

  async run(): Promise<GossipResult> {
    const { timeline, options, detectionsMs } = this;
    for (let untilMs = 0; untilMs <= endsAtMs; untilMs += restEveryMs) {
      while (timeline.nowMs < untilMs) timeline.next();
      await rest();
    }
    const dead = this.places.filter(({ diedAtMs }) => diedAtMs !== null);
    const alive = this.places.filter(({ diedAtMs }) => diedAtMs === null);
    const unnoticed = alive.flatMap(({ up }) => dead.filter(({ id }) => up.has(id))).length;
    const sorted = detectionsMs.toSorted((one, other) => one - other);
    const perSecond = (bytes: number, ms: number): number =>
      Math.round(bytes / options.memberCount / (ms / 1000));
    return {
      kind: 'gossip', seed: options.seed, members: options.memberCount,
      lossShare: options.lossShare,
      metAfterMs: this.metAtMs === null ? null : Math.round(this.metAtMs - startsWithinMs),
      falseDeaths: this.falseDeaths, dead: dead.length, unnoticed,
      detectionMsP50: Math.round(quantile(sorted, 0.5, 'upper')),
      detectionMsP99: Math.round(quantile(sorted, 0.99, 'upper')),
      detectionMsMax: Math.round(sorted.at(-1) ?? 0),
      calmBytesPerSecond: perSecond(this.calmBytes, diesFromMs - calmAtMs),
      bytesPerSecond: perSecond(this.sentBytes, endsAtMs),
    };
  }
}
