/** Runs a host's WASM functions on request, on their timers and on host events. */
import { join } from 'node:path';
import type { Logger } from 'pino';
import { functionFailure } from '../../../contracts/functions/function.ts';
import type {
  DeployedFunction, FunctionActivities, FunctionDefinition, FunctionResult, HostEvent,
} from '../../../contracts/functions/function.ts';
import type { HostConfig } from '../../config.ts';
import { FunctionStore } from './function-store.ts';
import { runCode } from './sandbox.ts';

/** What triggers are derived from. */
export interface HostState {
  readonly runningVms: readonly string[];
  readonly isConnected: boolean;
}

const pollEveryMs = 1_000;

function eventsBetween(before: HostState, now: HostState): HostEvent[] {
  const only = (one: HostState, other: HostState, event: HostEvent['event']): HostEvent[] =>
    one.runningVms.filter((vm) => !other.runningVms.includes(vm)).map((vm) => ({ event, vm }));
  const link: HostEvent[] = before.isConnected === now.isConnected
    ? [] : [{ event: now.isConnected ? 'link-restored' : 'link-lost' }];
  return [...only(before, now, 'vm-stopped'), ...only(now, before, 'vm-started'), ...link];
}

export class HostFunctions {
  readonly #store: FunctionStore;
  readonly #log: Logger;
  readonly #observe: () => Promise<HostState>;
  readonly #lastRuns = new Map<string, DeployedFunction['lastRun']>();
  /** The end of the work queued for each function, which runs one step at a time. */
  readonly #busy = new Map<string, Promise<unknown>>();
  #definitions: FunctionDefinition[] = [];
  #timers: NodeJS.Timeout[] = [];
  #state: HostState | null = null;

  constructor(
    config: Pick<HostConfig, 'stateDir' | 'functionDirectories'>, log: Logger,
    observe: () => Promise<HostState>,
  ) {
    this.#store = new FunctionStore(join(config.stateDir, 'functions'), config.functionDirectories);
    this.#log = log;
    this.#observe = observe;
  }

  readonly operations: FunctionActivities = {
    stageFunctionPart: ({ name, index, base64 }) =>
      this.#inTurn(name, () => this.#store.stage(name, index, Buffer.from(base64, 'base64'))),
    installFunction: (deployment) =>
      this.#change(deployment.definition.name, () => this.#store.install(deployment)),
    removeFunction: ({ name }) => this.#change(name, () => this.#store.remove(name)),
    listFunctions: async () => Promise.all((await this.#store.names()).map(async (name) => {
      const { definition: { env: _env, ...definition }, sha256 } = await this.#store.read(name);
      const last = this.#lastRuns.get(name);
      // Whole outputs of many functions would not fit a payload.
      const lastRun = last ? { ...last, stdout: last.stdout.slice(-200),
        stderr: last.stderr.slice(-200) } : null;
      return { ...definition, sha256, lastRun };
    })),
    invokeFunction: ({ name, input }) => this.#run(name, input, 'request'),
  };

  async start(): Promise<void> {
    await this.#arm();
    this.#emit({ event: 'runner-started' });
  }

  close(): void {
    for (const timer of this.#timers.splice(0)) clearInterval(timer);
  }

  #inTurn<T>(name: string, work: () => Promise<T>): Promise<T> {
    const done = (this.#busy.get(name) ?? Promise.resolve()).then(work);
    const idle = done.catch(() => undefined).then(() => {
      if (this.#busy.get(name) === idle) this.#busy.delete(name);
    });
    this.#busy.set(name, idle);
    return done;
  }

  async #change<T>(name: string, work: () => Promise<T>): Promise<T> {
    const result = await this.#inTurn(name, work);
    this.#lastRuns.delete(name);
    await this.#inTurn('', () => this.#arm());
    return result;
  }

  /** Sets the timers from the stored definitions. A damaged one does not stop the others. */
  async #arm(): Promise<void> {
    const stored = await Promise.all((await this.#store.names()).map((name) =>
      this.#store.read(name).catch((error: unknown) => this.#warn(name, error))));
    this.close();
    this.#definitions = stored.flatMap((one) => one?.definition ?? []);
    for (const { name, everyMs } of this.#definitions) {
      if (everyMs === null) continue;
      this.#timers.push(setInterval(() => {
        if (!this.#busy.has(name)) this.#trigger(name, { event: 'timer' });
      }, everyMs));
    }
    const isWatched = this.#definitions.some(({ on }) => on.length > 0);
    this.#state = isWatched ? this.#state ?? await this.#observe() : null;
    if (isWatched) this.#timers.push(setInterval(() => void this.#poll(), pollEveryMs));
  }

  async #poll(): Promise<void> {
    const now = await this.#observe().catch(() => null);
    if (now === null) return;
    for (const event of eventsBetween(this.#state ?? now, now)) this.#emit(event);
    this.#state = now;
  }

  #emit(event: HostEvent): void {
    for (const { name, on } of this.#definitions) {
      if (on.some((kind) => kind === event.event)) this.#trigger(name, event);
    }
  }

  #trigger(name: string, event: HostEvent): void {
    this.#run(name, JSON.stringify(event), event.event).then((result) => {
      const failure = functionFailure(name, result);
      if (failure !== null) this.#warn(name, failure.detail);
    }, (error: unknown) => this.#warn(name, error));
  }

  #warn(name: string, error: unknown): undefined {
    this.#log.warn({ function: name, error: String(error) }, 'a function failed');
  }

  #run(name: string, input: string, trigger: string): Promise<FunctionResult> {
    return this.#inTurn(name, async () => {
      const stored = await this.#store.read(name);
      const result = await runCode(await this.#store.prepare(stored), stored.definition, input);
      this.#lastRuns.set(name, { ...result, trigger, atMs: Date.now() });
      return result;
    });
  }
}
