/**
 * A member that lies. Beneath it honest engines go on, so that it is believed as long as possible;
 * what comes out of them is changed by one strategy after the other. Its second face is a twin
 * with the same key: each half of the honest members meets one of them, and sees other proposals
 * and votes ("Twins: BFT systems made robust", Bano et al.). Liars that are more than f do nothing
 * else.
 */
import type { WatchedMessage } from '../../../runners/group/defence/watched-member.ts';
import type { MemberId } from '../../../runners/group/engine-driver.ts';
import type { PbftMember } from '../../../runners/group/pbft/engine.ts';
import type { PbftSettings } from '../../../runners/group/pbft/limits.ts';
import type { PbftMessage, Signatures } from '../../../runners/group/pbft/messages.ts';
import type { PbftCommand } from '../../../runners/group/pbft/state.ts';
import type { Random } from '../random.ts';
import { latePrimary, moody } from './delay.ts';
import {
  doubleProposals, forgedCertificates, forgedRequests, hiddenProof, invalidSignatures,
  spoiltNewView, tamperedCopies, usurpation, wrongCheckpoints, wrongVotes,
} from './forgery.ts';
import { inventedMembers } from './names.ts';
import { replay, restless } from './noise.ts';
import { censor, muteToSome, silentPrimary } from './silence.ts';
import type { LiarView, Strategy, Words } from './strategy.ts';

/** Its two faces do the work; it adds nothing to what they say. */
export const equivocation: Strategy = { name: 'equivocation' };

/** Those that only a primary can follow, and those that anybody can. */
const ofPrimaries: readonly Strategy[] = [
  equivocation, silentPrimary, censor, doubleProposals, forgedRequests, spoiltNewView,
  latePrimary,
];
const ofAll: readonly Strategy[] = [
  equivocation, muteToSome, forgedCertificates, wrongVotes, wrongCheckpoints, hiddenProof, replay,
  restless, moody, invalidSignatures, tamperedCopies, usurpation, inventedMembers,
];
const strategies = [...new Set([...ofPrimaries, ...ofAll])];
export const liarFaults: readonly string[] = strategies.map(({ name }) => name);
export const strategyNamed = (name: string): Strategy | undefined =>
  strategies.find((strategy) => strategy.name === name);

/** Messages that a liar remembers for later use. */
const heardCountMax = 200;
/** Mean time for which it keeps to one strategy, on its clock. */
const strategyMs = 1_500;

/** What all liars of a run share. */
export class Plot {
  /** Which face of the liars an honest member sees. */
  private readonly sides: number[] = [];
  private readonly faces = new WeakMap<PbftMessage, number>();
  readonly faultsHit = new Map<string, number>();
  readonly handedOver: PbftMessage[] = [];
  private readonly only: readonly Strategy[];
  private readonly roles = new Map<MemberId, Strategy>();

  /** `only`: the first liar keeps to the first of them, and so on; empty: all of them change. */
  constructor({ honest, random, only }: {
    readonly honest: readonly MemberId[]; readonly random: Random;
    readonly only: readonly Strategy[];
  }) {
    this.only = only;
    const first = random.below(honest.length);
    for (const [index, member] of honest.entries()) {
      this.sides[member] = (first + index) % honest.length < honest.length / 2 ? 0 : 1;
    }
  }

  /** What this liar keeps to; undefined when it may choose. */
  roleOf(liar: MemberId): Strategy | undefined {
    const role = this.roles.get(liar) ?? this.only[this.roles.size % this.only.length];
    if (role !== undefined) this.roles.set(liar, role);
    return role;
  }

  hit(fault: string): void {
    this.faultsHit.set(fault, (this.faultsHit.get(fault) ?? 0) + 1);
  }

  /** Marks what a face says, so that the same faces of other liars hear it. */
  mark(message: PbftMessage, face: number): void {
    this.faces.set(message, face);
  }

  /** True when this face is the one that deals with the member or has to hear the message. */
  isFor(face: number, member: MemberId | null, message: PbftMessage): boolean {
    const side = member === null ? undefined : this.sides[member];
    return (side ?? this.faces.get(message) ?? face) === face;
  }
}

export interface LiarOptions {
  readonly self: MemberId;
  readonly settings: PbftSettings;
  readonly signatures: Signatures;
  readonly random: Random;
  readonly plot: Plot;
  /** An honest engine with this liar's key, that knows nothing yet. */
  readonly makeHonest: () => PbftMember;
}

/** It writes nothing down: a crash makes it forget, which is a lie, too. */
export class Liar {
  private readonly options: LiarOptions;
  private readonly faces: readonly [PbftMember, PbftMember];
  private readonly heard: PbftMessage[] = [];
  private strategy: Strategy = equivocation;
  private untilMs = 0;
  private requestCount = 0;
  /** What it holds back, and until when. */
  private heldBack: { readonly untilMs: number; readonly command: PbftCommand }[] = [];

  constructor(options: LiarOptions) {
    this.options = options;
    this.faces = [options.makeHonest(), options.makeHonest()];
  }

  receive(message: WatchedMessage, nowMs: number): PbftCommand[] {
    if (message.kind === 'shown') return [];
    this.remember(message);
    const from = 'member' in message ? message.member : null;
    const said = this.faces.flatMap((face, index) =>
      (this.options.plot.isFor(index, this.isTwofaced ? from : null, message)
        ? this.say(face.receive(message, nowMs), index, nowMs) : []));
    return [...said, ...this.release(nowMs)];
  }

  private release(nowMs: number): PbftCommand[] {
    const due = this.heldBack.filter(({ untilMs }) => untilMs <= nowMs);
    if (due.length > 0) this.heldBack = this.heldBack.filter(({ untilMs }) => untilMs > nowMs);
    return due.map(({ command }) => command);
  }

  tick(nowMs: number): PbftCommand[] {
    const { random, plot } = this.options;
    if (nowMs > this.untilMs) {
      this.untilMs = nowMs + random.wait(strategyMs);
      this.strategy = plot.roleOf(this.options.self) ?? this.pickStrategy();
    }
    const commands = this.release(nowMs);
    for (const [index, face] of this.faces.entries()) {
      commands.push(...this.say(face.tick(nowMs), index, nowMs));
    }
    if (this.isTwofaced && random.isHit(0.3)) commands.push(...this.request(nowMs));
    const invented = this.strategy.invent?.(this.liarView) ?? [];
    if (invented.length > 0) plot.hit(this.strategy.name);
    return [...commands, ...invented.map((message): PbftCommand => ({
      kind: 'send', to: random.below(this.options.settings.memberCount), message }))];
  }

  /** Prefers lies of a primary while it is one, or will be after the next view change. */
  private pickStrategy(): Strategy {
    const { self, random } = this.options;
    const [{ view, era: { voters } }] = this.faces;
    const isNear = [view, view + 1].some((one) => voters[one % voters.length] === self);
    return random.pick(isNear && random.isHit(0.7) ? ofPrimaries : ofAll);
  }

  private get isTwofaced(): boolean {
    return this.strategy === equivocation;
  }

  private get liarView(): LiarView {
    const { self, settings, signatures, random, plot: { handedOver } } = this.options;
    const [{ view, executed }] = this.faces;
    return { self, settings, signatures, random, heard: this.heard, view, executed, handedOver };
  }

  private remember(message: PbftMessage): void {
    if (this.heard.length < heardCountMax) this.heard.push(message);
    else this.heard[this.options.random.below(heardCountMax)] = message;
  }

  /** One client, one number, two operations. */
  private request(nowMs: number): PbftCommand[] {
    const { self } = this.options;
    this.requestCount += 1;
    const number = Math.max(...this.faces.map((face) => face.lastNumberOf(self))) + 1;
    return this.faces.flatMap((face, index) => this.say(face.submit({
      client: self, number, operation: `${index} says ${this.requestCount}` }, nowMs),
    index, nowMs));
  }

  /** Only the first face speaks, unless it has two; nothing is written or reported. */
  private say(commands: readonly PbftCommand[], face: number, nowMs: number): PbftCommand[] {
    const { plot } = this.options;
    if (face === 1 && !this.isTwofaced) return [];
    return commands.flatMap((command) => {
      if (command.kind !== 'send') return [];
      const { to, message } = command;
      if (this.isTwofaced) {
        plot.mark(message, face);
        if (!plot.isFor(face, to, message)) return [];
        plot.hit(this.strategy.name);
        return [command];
      }
      return this.distort({ to, message }, nowMs);
    });
  }

  private distort(words: Words, nowMs: number): PbftCommand[] {
    const said = this.strategy.distort?.(words, this.liarView) ?? [words];
    if (said.length !== 1 || said[0] !== words) this.options.plot.hit(this.strategy.name);
    return said.flatMap(({ afterMs = 0, ...one }): PbftCommand[] => {
      const command = { kind: 'send', ...one } as const;
      if (afterMs === 0) return [command];
      this.heldBack.push({ untilMs: nowMs + afterMs, command });
      return [];
    });
  }
}
