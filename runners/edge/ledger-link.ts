/**
 * An edge host's side of the ledger connection: one long poll that is both its heartbeat and its
 * feed of changes, and the reports of its spool.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { edgeTiming } from '../../contracts/edge/host.ts';
import { CodedError } from '../../contracts/failures.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { Ledger, VmEntry } from '../../contracts/ownership.ts';
import type { Spool } from './spool.ts';

/** Events are reported at once, usage alone this often. */
const usageEveryMs = 3_600_000;
const retryMs = 250;

/** Options of `connectLedger` for an edge host. */
export const edgeConnection = {
  requestTimeoutMs: edgeTiming.requestTimeoutMs, backoffMsMax: edgeTiming.backoffMsMax,
} as const;

export interface LedgerLinkOptions {
  readonly ledger: Pick<Ledger, 'propose'> & Pick<LedgerKeeping, 'pollHost'>;
  readonly spool: Spool;
  /** Called with all of the host's VMs on connecting, and after each change for this host. */
  readonly onEntries: (entries: readonly VmEntry[]) => void;
  readonly log: Pick<Logger, 'error'>;
}

export class LedgerLink {
  readonly #options: LedgerLinkOptions;
  #isConnected = false;
  #isClosed = false;
  #reportedAtMs = -Infinity;

  constructor(options: LedgerLinkOptions) {
    this.#options = options;
  }

  get isConnected(): boolean {
    return this.#isConnected;
  }

  /** Polls until closed. */
  async run(): Promise<void> {
    const { ledger, spool, onEntries, log } = this.#options;
    let after: number | null = null;
    while (!this.#isClosed) {
      try {
        const poll = await ledger.pollHost(after);
        if (!this.#isConnected) spool.add({ kind: 'connected', vm: null, text: '' });
        this.#isConnected = true;
        after = poll?.index ?? after;
        if (poll !== null) onEntries(poll.entries);
        await this.#report();
      } catch (error) {
        const isCutOff = error instanceof CodedError && error.code === 'ownership/unreachable';
        if (this.#isConnected) spool.add({ kind: 'disconnected', vm: null, text: String(error) });
        this.#isConnected = false;
        after = null;
        if (!isCutOff) log.error({ error: String(error) }, 'polling the ledger failed');
        await sleep(isCutOff ? retryMs : edgeTiming.pollHoldMs);
      }
    }
  }

  close(): void {
    this.#isClosed = true;
  }

  /** A report that fails stays in the spool, and must not stop the heartbeat. */
  async #report(): Promise<void> {
    const { ledger, spool, log } = this.#options;
    if (!spool.hasEvents && performance.now() < this.#reportedAtMs + usageEveryMs) return;
    try {
      const report = await spool.save();
      const [verdict] = await ledger.propose([{ kind: 'report-host', report }]);
      if (verdict?.accepted === false) throw new CodedError(verdict.code, verdict.reason);
      spool.acknowledge(report);
      this.#reportedAtMs = performance.now();
    } catch (error) {
      log.error({ error: String(error) }, 'events and usage could not be reported');
    }
  }
}
