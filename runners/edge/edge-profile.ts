/** What the host runner adds on an edge host: the ledger link, pending commands and the spool. */
import { join } from 'node:path';
import { edgeTiming } from '../../contracts/edge/host.ts';
import type { VmName } from '../../contracts/identity.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { Ledger, VmEntry } from '../../contracts/ownership.ts';
import { formatMillis } from '../../contracts/units.ts';
import type { HostContext } from '../host/host-context.ts';
import type { HostRunner } from '../host/host-runner.ts';
import { lifecycleSteps } from '../host/vm-steps.ts';
import type { StatusReporter } from '../host/health/status-reporter.ts';
import { LedgerLink } from './ledger-link.ts';
import { PendingCommands } from './pending-commands.ts';
import { Spool } from './spool.ts';

const countEveryMs = 5_000;
/** Bounds the usage that a power cut loses, and spares flash memory. */
const saveEveryMs = 60_000;

export interface EdgeParts {
  readonly context: HostContext;
  readonly ledger: Ledger & LedgerKeeping;
  readonly runner: HostRunner;
  /** Repeats the host's join, whose verdict brings its settings or its removal. */
  readonly rejoin: () => void;
  readonly status: StatusReporter;
}

export class EdgeProfile {
  readonly #context: HostContext;
  readonly #spool: Spool;
  readonly #link: LedgerLink;
  readonly #pending: PendingCommands;
  readonly #timers: readonly NodeJS.Timeout[];
  #entries: readonly VmEntry[] = [];
  #countedAtMs = performance.now();

  private constructor({ context, ledger, runner, rejoin, status }: EdgeParts, spool: Spool) {
    this.#context = context;
    this.#spool = spool;
    this.#pending = new PendingCommands(
      context, { ...lifecycleSteps(context, runner), removeVm: runner.removeVm.bind(runner) });
    this.#link = new LedgerLink({
      ledger, spool, log: context.log,
      onEntries: (entries) => {
        this.#entries = entries;
        this.#pending.take(entries);
        runner.autonomy.recheck();
        rejoin();
        // The ledger drops its reports when a VM or its own leader changes.
        void status.refresh();
      },
    });
    context.events.on('event', (event) => {
      spool.add(event);
      void this.#save();
    });
    this.#timers = [
      setInterval(() => void this.#count(), countEveryMs),
      setInterval(() => void this.#save(), saveEveryMs),
    ];
  }

  /** Needs no connection. */
  static async open(parts: EdgeParts): Promise<EdgeProfile> {
    const { config, events, log } = parts.context;
    const spool = await Spool.open(join(config.stateDir, 'spool.json'), log);
    const profile = new EdgeProfile(parts, spool);
    events.emit('event', { kind: 'runner-started', vm: null, text: '' });
    const text = profile.#clockProblem();
    if (text !== null) {
      log.error(text);
      events.emit('event', { kind: 'clock-behind', vm: null, text });
    }
    return profile;
  }

  /** Call it once the host has joined and adopted its VMs. */
  connect(): void {
    void this.#link.run();
  }

  get isConnected(): boolean {
    return this.#link.isConnected;
  }

  /** True for a VM that is meant to be stopped, which the sweep need not read from the ledger. */
  readonly isAtRest = (vm: VmName): boolean => this.#entries.some((entry) =>
    entry.vm === vm && entry.phase === 'owned' && entry.desired === 'stopped');

  /** A health check. */
  readonly checkClock = (): void => {
    const problem = this.#link.isConnected ? null : this.#clockProblem();
    if (problem !== null) throw new Error(problem);
  };

  async close(): Promise<void> {
    for (const timer of this.#timers) clearInterval(timer);
    this.#link.close();
    this.#pending.close();
    await this.#save();
  }

  #clockProblem(): string | null {
    const behindMs = this.#spool.savedAtMs - Date.now();
    return behindMs <= edgeTiming.clockOffsetMsMax ? null
      : `the clock is ${formatMillis(behindMs)} behind the previous runner's; VMs are not `
        + 'affected, but certificates may be refused until you set it';
  }

  /** By the monotonic clock, so a wrong time of day does not change usage. */
  async #count(): Promise<void> {
    const seconds = (performance.now() - this.#countedAtMs) / 1_000;
    this.#countedAtMs = performance.now();
    this.#spool.count('uptimeSeconds', seconds);
    if (!this.#link.isConnected) this.#spool.count('offlineSeconds', seconds);
    for (const vm of await this.#context.hypervisor.living().catch(() => [])) {
      this.#spool.count(`runningSeconds/${vm}`, seconds);
    }
  }

  async #save(): Promise<void> {
    await this.#spool.save().catch((error: unknown) => {
      this.#context.log.error({ error: String(error) }, 'the spool could not be saved');
    });
  }
}
