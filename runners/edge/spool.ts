/** An edge host's events and usage counters, kept on disk within a bound until reported. */
import { randomBytes } from 'node:crypto';
import type { Logger } from 'pino';
import { journalLimits, journalReport, type JournalReport } from '../../contracts/edge/journal.ts';
import type { HostEvent } from '../host/host-context.ts';
import { readChecked, writeDurably } from '../hypervisor/durable-file.ts';

/** `sentAtMs` is the time of the last save. */
const storedShape = journalReport.extend({ lastSequence: journalReport.shape.sentAtMs });

export class Spool {
  readonly #path: string;
  readonly #name: string;
  readonly #usage: Map<string, number>;
  #events: JournalReport['events'];
  #lastSequence: number;
  #saved: Promise<unknown> = Promise.resolve();
  /** The host's clock when the previous runner last saved; 0 for a new spool. */
  readonly savedAtMs: number;

  private constructor(path: string, stored: (JournalReport & { lastSequence: number }) | null) {
    this.#path = path;
    this.#name = stored?.spool ?? randomBytes(8).toString('hex');
    this.#usage = new Map(stored?.usage);
    this.#events = stored?.events ?? [];
    this.#lastSequence = stored?.lastSequence ?? 0;
    this.savedAtMs = stored?.sentAtMs ?? 0;
  }

  /** A damaged file starts a new spool, because it must not keep the VMs from booting. */
  static async open(path: string, log: Pick<Logger, 'error'>): Promise<Spool> {
    return new Spool(path, await readChecked(path, storedShape).catch((error: unknown) => {
      log.error({ error: String(error) }, 'the unreported events and usage are lost');
      return null;
    }));
  }

  get hasEvents(): boolean {
    return this.#events.length > 0;
  }

  /** Drops the oldest event when the spool is full. The ledger counts the gap. */
  add({ kind, vm, text }: HostEvent): void {
    this.#lastSequence += 1;
    this.#events = [...this.#events, {
      sequence: this.#lastSequence, atMs: Math.max(0, Date.now()), kind, vm,
      text: text.slice(0, journalLimits.textLengthMax),
    }].slice(-journalLimits.eventCountMax);
  }

  count(name: string, amount: number): void {
    const total = (this.#usage.get(name) ?? 0) + amount;
    // The counter that has been idle longest is dropped first.
    this.#usage.delete(name);
    this.#usage.set(name, total);
    const [oldest = ''] = this.#usage.keys();
    if (this.#usage.size > journalLimits.counterCountMax) this.#usage.delete(oldest);
  }

  /**
   * Saves the spool and returns it as a report. Only saved state is reported, so that no sequence
   * number is used twice and no counter falls after a power cut.
   */
  save(): Promise<JournalReport> {
    const saving = this.#saved.then(async () => {
      const report = {
        spool: this.#name, sentAtMs: Date.now(), events: this.#events,
        usage: [...this.#usage].map(([name, total]): [string, number] => [name, Math.ceil(total)]),
      };
      await writeDurably(
        this.#path, `${JSON.stringify({ ...report, lastSequence: this.#lastSequence })}\n`);
      return report;
    });
    this.#saved = saving.catch(() => undefined);
    return saving;
  }

  /** The ledger has merged this report. */
  acknowledge({ events }: JournalReport): void {
    const last = events.at(-1)?.sequence ?? 0;
    this.#events = this.#events.filter(({ sequence }) => sequence > last);
  }
}
