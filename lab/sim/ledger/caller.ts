/**
 * One life of a process that asks the simulated ledger. Its requests and their answers cross the
 * world's network, so they get lost, come late and come twice; what it waits for when it crashes
 * never comes.
 */
import type { Identity } from '../../../contracts/identity.ts';
import type { LedgerEvent, Verdict, VmEntry } from '../../../contracts/ownership.ts';
import type { RaftMessage, RaftReport } from '../../../runners/group/raft/member.ts';
import type { Command, MemberId } from '../../../runners/group/engine-driver.ts';
import type { Life, SimulatedEngine } from '../world.ts';

/** A request without an answer may have happened, or may happen yet. */
const patienceMs = 400;

export interface Request {
  readonly kind: LedgerEvent['kind'] | 'read';
  readonly proposer: Identity;
  readonly events: readonly LedgerEvent[];
  /** Shown every answer, also those that nobody waits for any more. */
  readonly judge: (answer: Answer) => void;
}

export interface Answer {
  readonly kind: 'answer';
  readonly request: Request;
  readonly verdicts: readonly Verdict[];
  readonly entries: readonly VmEntry[];
  /** Lines of the log that the member had when it answered. */
  readonly index: number;
}

export type LedgerMessage = RaftMessage | Request | Answer;
export type LedgerCommands = readonly Command<LedgerMessage, Buffer, RaftReport>[];
export type LedgerLife = Life<LedgerMessage, Buffer, RaftReport>;
export type LedgerEngine = SimulatedEngine<LedgerMessage, Buffer, RaftReport>;

export interface CallerOptions {
  readonly life: LedgerLife;
  readonly identity: Identity;
  readonly members: readonly MemberId[];
  /** Called with each request; what it returns is shown its answers. */
  readonly onAsk: () => (answer: Answer) => void;
}

export class Caller implements LedgerEngine {
  private readonly options: CallerOptions;
  private readonly open = new Map<Request, (answer: Answer) => void>();
  private timers: { readonly atMs: number; readonly wake: () => void }[] = [];

  constructor(options: CallerOptions) {
    this.options = options;
  }

  receive(message: LedgerMessage): LedgerCommands {
    if ('request' in message) {
      message.request.judge(message);
      this.open.get(message.request)?.(message);
    }
    return [];
  }

  tick(nowMs: number): LedgerCommands {
    for (const { atMs, wake } of this.timers) if (atMs <= nowMs) wake();
    this.timers = this.timers.filter(({ atMs }) => atMs > nowMs);
    return [];
  }

  /** By its own clock, until the next tick after that. */
  pause(ms: number): Promise<void> {
    return new Promise((wake) => {
      this.timers.push({ atMs: this.options.life.nowMs() + ms, wake });
    });
  }

  /** All VMs; none without an answer. */
  async read(): Promise<readonly VmEntry[]> {
    return (await this.ask([]))?.entries ?? [];
  }

  /** The last verdict, which is the refusal if there is one; null without an answer. */
  async propose(...events: LedgerEvent[]): Promise<Verdict | null> {
    return (await this.ask(events))?.verdicts.at(-1) ?? null;
  }

  /** All members at once: several may believe that they decide, and the first answer counts. */
  private async ask(events: readonly LedgerEvent[]): Promise<Answer | null> {
    const { life, identity: proposer, members, onAsk } = this.options;
    const { promise, resolve } = Promise.withResolvers<Answer>();
    const request: Request = { kind: events[0]?.kind ?? 'read', proposer, events, judge: onAsk() };
    this.open.set(request, resolve);
    life.give('submit', () => members.map((to) => ({ kind: 'send', to, message: request })));
    const answer = await Promise.race([promise, this.pause(patienceMs).then(() => null)]);
    this.open.delete(request);
    return answer;
  }
}
