/**
 * Adapts the stream engine to the source's ports, so that one switchover (source-migration.ts)
 * serves both engines. `finishMemory` resolves only once QEMU reports its migration completed, so
 * there is no Quiesced while QEMU may still resume the VM by itself.
 */
import type { Logger } from 'pino';
import { CodedError } from '../../../../contracts/failures.ts';
import type { MigrationPolicy } from '../../../../contracts/migration.ts';
import type {
  ConvergenceDecision, FinishedMemory, SourceSession, SourceSnapshot,
} from '../../../data-plane/sessions.ts';
import type { OutgoingStream, StreamMemory } from '../../../hypervisor/outgoing-stream.ts';
import { deviceStateTimeoutMs } from '../../../hypervisor/vm-monitor.ts';
import type { SourceOptions, Stamped } from '../ports.ts';
import { afterRound, decideRound, memorySample, noRounds } from './stream-rounds.ts';

/** How often QEMU is asked how far it is, ms. */
const pollEveryMs = 200;

type EnginePorts = Pick<SourceOptions, 'session' | 'vmm' | 'disks'>;

export interface StreamOptions {
  readonly stream: Pick<OutgoingStream, keyof OutgoingStream>;
  /** Where the session listens for device state. */
  readonly socketPath: string;
  readonly reason: string;
  readonly policy: Pick<MigrationPolicy, 'downtimeBudgetMs' | 'deadlineMs'>;
  readonly log: Logger;
}

/** `base` with some of its methods replaced; a spread would lose those of a class. */
const decorated = <Port extends object>(base: Port, own: Partial<Port>): Port => new Proxy(base, {
  get: (_, name): unknown => {
    const member: unknown = Reflect.get(name in own ? own : base, name);
    return typeof member === 'function' ? member.bind(base) : member;
  },
});

/** Converts the ports of a direct migration that has not connected yet to the stream engine. */
export function overStream(
  { session, vmm, disks }: EnginePorts, options: StreamOptions,
): EnginePorts {
  const { stream } = options;
  const copy = new StreamCopy(session, options);
  const unlessDoneByQemu = (event: 'STOP' | 'RESUME') => (error: unknown): Stamped => {
    const eventMs = stream.stampMs(event);
    const isUnchanged = error instanceof CodedError && error.code === 'vm/not-running';
    if (eventMs === null || !isUnchanged) throw error;
    return { eventMs };
  };
  session.carryStream();
  return {
    session: decorated(session, {
      startPreCopy: () => copy.start(),
      waitConverged: () => copy.converged(),
      finishMemory: () => copy.finish(),
      setDowntimeBudget: (ms) => { copy.budgetMs = ms; },
      setDeadline: (ms) => { copy.deadlineAtMs = performance.now() + ms; },
      postCopyNow: () => {
        throw new CodedError('input/invalid', 'the stream engine has no post-copy');
      },
      snapshot: () => copy.snapshot(),
      // The socket first: a QEMU that waits to write its last bytes answers nothing.
      abort: () => session.abort().finally(() => copy.end()),
      close: () => session.close().finally(() => copy.end()),
    }),
    vmm: {
      ...vmm,
      stop: () => vmm.stop().catch(unlessDoneByQemu('STOP')),
      sendDeviceState: () => stream.finish(),
      resume: () => vmm.resume().catch(unlessDoneByQemu('RESUME')),
    },
    // Dropping a mirror stops and starts the guest: QEMU must not do that at the same time.
    disks: decorated(disks, { cancel: () => copy.end().then(() => disks.cancel()) }),
  };
}

/** The memory of one try, from QEMU's first round to the end of its stream. */
class StreamCopy {
  budgetMs: number;
  /** On the monotonic clock; null until the copy starts or a command sets it. */
  deadlineAtMs: number | null = null;
  readonly #session: SourceSession;
  readonly #options: StreamOptions;
  readonly #decision = Promise.withResolvers<ConvergenceDecision>();
  #rounds = noRounds;
  #memory: StreamMemory | null = null;
  #state: SourceSnapshot['state'] | null = null;
  #looks: NodeJS.Timeout | undefined;

  constructor(session: SourceSession, options: StreamOptions) {
    this.#session = session;
    this.#options = options;
    this.budgetMs = options.policy.downtimeBudgetMs;
  }

  start(): void {
    const { stream, socketPath, policy } = this.#options;
    if (this.#state !== null) return;
    this.#state = 'pre-copy';
    this.deadlineAtMs ??= performance.now() + policy.deadlineMs;
    stream.start(socketPath, (ms) => {
      if (this.#state !== 'pre-copy') return;
      this.#rounds = afterRound(this.#rounds, ms);
      const decision = decideRound(this.#rounds, this.budgetMs);
      if (decision !== null) this.#decision.resolve(decision);
    });
    this.#looks = setInterval(() => {
      this.#look();
      if (performance.now() < (this.deadlineAtMs ?? Infinity)) return;
      const reason = `deadline: none of ${this.#rounds.count} rounds fitted ${this.budgetMs} ms`;
      this.#decision.resolve({ decision: 'give-up', cause: 'deadline', reason });
    }, pollEveryMs);
  }

  async converged(): Promise<ConvergenceDecision> {
    const held = this.#options.stream.held.then((): ConvergenceDecision => ({
      decision: 'switch-over', cause: 'met-aim', reason: 'met-aim: next to nothing was left' }));
    // The session itself decides nothing, but it may fail.
    const decision = await Promise.race([
      this.#session.waitConverged(), this.#decision.promise, held]);
    clearInterval(this.#looks);
    this.#state = 'converged';
    return decision;
  }

  async finish(): Promise<FinishedMemory> {
    const session = this.#session;
    this.#state = 'finishing';
    session.resume();
    session.setBandwidth(0);
    const timeoutMs = this.budgetMs + deviceStateTimeoutMs;
    const late = Promise.withResolvers<never>();
    const timer = setTimeout(() => late.reject(new CodedError(
      'runner/session-lost', `QEMU's stream had not ended ${timeoutMs} ms after the stop`,
    )), timeoutMs);
    const ends = Promise.all([
      session.finishMemory({ mode: 'pre-copy' }), this.#options.stream.completed]);
    const [finished] = await Promise.race([ends, late.promise]).finally(() => clearTimeout(timer));
    this.#state = 'finished';
    this.#look();
    return finished;
  }

  snapshot(): SourceSnapshot {
    const carried = this.#session.snapshot();
    return {
      ...carried, ...(this.#memory === null ? {} : memorySample(this.#rounds, this.#memory)),
      state: this.#state ?? carried.state,
      stream: { ...this.#session.streamFigures(), reason: this.#options.reason },
    };
  }

  /** Never fails: a VM that is left standing is found by the sweep. */
  async end(): Promise<void> {
    clearInterval(this.#looks);
    this.#state = 'ended';
    await this.#options.stream.end().catch((error: unknown) => {
      this.#options.log.warn({ error: String(error) }, 'the migration of the VMM was not ended');
    });
  }

  /** For progress alone: a VMM that is gone is missed elsewhere. */
  #look(): void {
    this.#options.stream.memory().then(
      (memory) => { this.#memory = memory ?? this.#memory; }, () => undefined);
  }
}
