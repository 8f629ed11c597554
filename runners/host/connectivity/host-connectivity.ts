/**
 * Keeps track of what this host is connected to, and adds it to the facts of its heartbeat, so that
 * placement knows it even after the host has failed. Preflight always measures again.
 */
import { statfs } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import { connectivityFeatures } from '../../../contracts/placement/connectivity.ts';
import type { SegmentLink } from '../../../contracts/placement/connectivity.ts';
import type { RepositoryVerdict } from '../../../contracts/recovery/repository-check.ts';
import type { RepositoryEntry } from '../../../contracts/recovery/repository.ts';
import type { HostFacts } from '../../../contracts/runner.ts';
import { directoryOf, tryRepository } from '../../../lib/repository/usability.ts';
import type { HostContext } from '../host-context.ts';
import { readSegmentLinks } from './segment-links.ts';

const linksEveryMs = 10_000;
const repositoriesEveryMs = 60_000;

type Parts = Pick<HostContext, 'config' | 'host' | 'facts' | 'ledger' | 'log'>;

export class HostConnectivity {
  readonly #parts: Parts;
  readonly #measureLinks: typeof readSegmentLinks;
  #links: Readonly<Record<string, SegmentLink>> = {};
  /** By repository: the cause of its latest check's failure, or null if that passed. */
  readonly #problems = new Map<string, string | null>();
  /** Repositories with a check whose process has not ended. */
  readonly #pending = new Set<string>();
  #facts: HostFacts;
  #timers: readonly NodeJS.Timeout[] = [];

  constructor(parts: Parts, measureLinks = readSegmentLinks) {
    this.#measureLinks = measureLinks;
    this.#parts = parts;
    this.#facts = parts.facts;
  }

  get facts(): HostFacts {
    return this.#facts;
  }
  /** As last measured. */
  get links(): Readonly<Record<string, SegmentLink>> {
    return this.#links;
  }
  /** Why the repository failed its latest check. */
  problemOf(repository: string): string | undefined {
    return this.#problems.get(repository) ?? undefined;
  }

  /**
   * Starts the periodic checks. They pause while `isBusy`, because starting a program would delay a
   * switchover. Placement never chooses an edge host, so that one checks only on demand.
   */
  watch(isBusy: () => boolean): void {
    if (this.#parts.config.edge) return;
    const every = (intervalMs: number, check: () => Promise<unknown>): NodeJS.Timeout =>
      setInterval(() => void (isBusy() || check()), intervalMs);
    this.#timers = [
      every(linksEveryMs, () => this.readLinks()),
      every(repositoriesEveryMs, () => this.#checkRepositories()),
    ];
    void this.#checkRepositories();
  }

  /** Never throws: after an error every link is unknown. */
  async readLinks(): Promise<Readonly<Record<string, SegmentLink>>> {
    const { config, log } = this.#parts;
    const links = await this.#measureLinks(config).catch((error: unknown) => {
      log.warn({ error: String(error) }, 'the bridges could not be read');
      return {};
    });
    this.#links = links;
    await this.#publish();
    return links;
  }

  /** No answer counts as a failure: that is how a firewall or a dead file server shows. */
  async check(entry: RepositoryEntry, mark?: string): Promise<RepositoryVerdict> {
    const { host: machine, config: { payloadKeysPath } } = this.#parts;
    this.#pending.add(entry.name);
    const verdict = await tryRepository(
      entry, { machine, payloadKeysPath, mark, onEnded: () => this.#pending.delete(entry.name) });
    this.#problems.set(entry.name, verdict.state === 'usable' ? null
      : verdict.state === 'failed' ? verdict.failure.detail : `${machine}: ${verdict.reason}`);
    await this.#publish();
    return verdict;
  }

  /** Requests to a bucket cost money, so it is checked only until it has passed. */
  async #checkRepositories(): Promise<void> {
    // An outage of the ledger is reported elsewhere.
    for (const entry of await this.#parts.ledger.listRepositories().catch(() => [])) {
      const isDue = directoryOf(entry) !== null || this.#problems.get(entry.name) !== null;
      if (isDue && !this.#pending.has(entry.name)) await this.check(entry);
    }
  }

  /** Facts change only with the connectivity: each change is an entry in the ledger's log. */
  async #publish(): Promise<void> {
    const { facts, config, log } = this.#parts;
    const unusableRepositories = [...this.#problems].flatMap(([name, problem]) =>
      (problem === null ? [] : [name]));
    const features =
      [...facts.features, ...connectivityFeatures({ links: this.#links, unusableRepositories })];
    if (isDeepStrictEqual(features, this.#facts.features)) return;
    log.info({ links: this.#links, unusableRepositories }, 'connectivity');
    this.#facts = { ...this.#facts, features };
    // Placement takes new facts to account for all disks that the host has by then.
    const disk = await statfs(config.stateDir).catch(() => null);
    if (disk !== null) this.#facts = { ...this.#facts, diskFreeBytes: disk.bavail * disk.bsize };
  }

  close(): void {
    this.#timers.forEach(clearInterval);
  }
}
