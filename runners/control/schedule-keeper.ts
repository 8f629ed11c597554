/** Stores Temporal's schedules in the ledger, and gives them back to a Temporal that is new. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '@temporalio/client';
import type { Logger } from 'pino';
import { failureOfError } from '../../client/failure-of-error.ts';
import { readRecords, type RecordLedger } from '../../client/ledger/records.ts';
import { ScheduleRecords } from '../../client/temporal/schedule-records.ts';

const roundEveryMs = 10_000;
/** Temporal's list hides a changed input, so each round also reads this many schedules in turn. */
const rereadCount = 10;
const warnEveryMs = 600_000;

interface Parts {
  readonly client: Client;
  readonly ledger: RecordLedger;
  readonly log: Pick<Logger, 'info' | 'warn'>;
}

export class ScheduleKeeper {
  readonly #parts: Parts;
  readonly #records: ScheduleRecords;
  #revision: string | undefined;
  #versions = new Map<string, number>();
  /** What each schedule's two sides looked like when they last agreed, least recent first. */
  readonly #agreed = new Map<string, string>();
  readonly #warnedAtMs = new Map<string, number>();

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#records = new ScheduleRecords(parts.client, parts.ledger);
  }

  /** Repeats rounds until `end` settles. */
  async run(end: Promise<unknown>): Promise<void> {
    const stopping = new AbortController();
    const { signal } = stopping;
    void Promise.allSettled([end]).then(() => stopping.abort());
    do {
      await this.round(signal).catch((error: unknown) => {
        if (!signal.aborted) this.#warn(error);
      });
    } while (await sleep(roundEveryMs, true, { signal }).catch(() => false));
  }

  /** Throws if the ledger or Temporal is unavailable. Logs the failure of a single schedule. */
  async round(signal?: AbortSignal): Promise<void> {
    const versions = await this.#readVersions();
    const namespaceId = await this.#records.namespaceId();
    const listed = await this.#records.listed();
    const sides = (name: string, version = versions.get(name) ?? 0): string =>
      `${namespaceId} ${version} ${listed.get(name)}`;
    const names = new Set([...versions.keys(), ...listed.keys()]);
    for (const name of this.#agreed.keys()) if (!names.has(name)) this.#agreed.delete(name);
    const due = new Set([
      ...[...names].filter((name) => !listed.has(name) || this.#agreed.get(name) !== sides(name)),
      ...[...this.#agreed.keys()].filter((name) => versions.has(name)).slice(0, rereadCount),
    ]);
    for (const name of due) {
      signal?.throwIfAborted();
      this.#agreed.delete(name);
      const version = await this.#sync(name);
      if (version !== undefined) this.#agreed.set(name, sides(name, version));
    }
  }

  async #sync(schedule: string): Promise<number | undefined> {
    const { log } = this.#parts;
    try {
      const { outcome, version } = await this.#records.sync(schedule, 'restore');
      if (outcome === 'restored') {
        log.warn({ schedule }, 'restored a schedule from the ledger; if that is from a backup, '
          + 'check that the schedule was not paused or deleted since');
      } else if (outcome !== 'unchanged') log.info({ schedule }, `${outcome} a schedule's record`);
      return version;
    } catch (error) {
      const { code } = failureOfError(error);
      if (code === 'ownership/unreachable' || code === 'ownership/outdated') throw error;
      this.#warn(error, schedule);
      return undefined;
    }
  }

  async #readVersions(): Promise<ReadonlyMap<string, number>> {
    const { revision, records } =
      await readRecords(this.#parts.ledger, { of: 'schedule', unlessRevision: this.#revision });
    if (revision !== this.#revision) {
      this.#versions = new Map(records.map(({ name, version }) => [name, version]));
      this.#revision = revision;
    }
    return this.#versions;
  }

  #warn(error: unknown, schedule?: string): void {
    const { code, message, detail, remedy } = failureOfError(error);
    const [key, nowMs] = [`${code} ${schedule}`, performance.now()];
    for (const [old, atMs] of this.#warnedAtMs) {
      if (nowMs - atMs < warnEveryMs) break;
      this.#warnedAtMs.delete(old);
    }
    if (this.#warnedAtMs.has(key)) return;
    this.#warnedAtMs.set(key, nowMs);
    this.#parts.log.warn({ code, schedule, remedy },
      `schedules are not in step with the ledger: ${message}: ${detail}`);
  }
}
