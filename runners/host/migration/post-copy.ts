/**
 * Recovery of a post-copy whose runner died: determines this host's side, and resumes the source or
 * the target. The guest already runs at the target, so nothing is decided here; pages are served
 * until the target has all (docs/design/ownership.md, host rule 6).
 */
import type { Logger } from 'pino';
import { plainReport } from '../../../contracts/migration/verification.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { HostName } from '../../../contracts/identity.ts';
import type { VmEntry } from '../../../contracts/ownership.ts';
import type { SourceSession, TargetSession } from '../../data-plane/sessions.ts';
import type { PeerConversation } from './ports.ts';
import type { TakeOver } from './target/target-migration.ts';

/**
 * Returns this host's side of a started, unsettled post-copy, or null. The ledger knows which pages
 * were missing at the start, not which still are.
 */
export function halfOfPostCopy(entry: VmEntry, host: HostName): 'source' | 'target' | null {
  const hasMissing = (entry.ready?.missingPageCount ?? 0) > 0;
  if (entry.phase !== 'unsettled' || !hasMissing) return null;
  if (entry.owner === host) return 'target';
  return entry.previous === host && entry.lastStarted === entry.epoch ? 'source' : null;
}

/** This host has handed the VM over, and the target has not started it or has declined. */
export const isUnstartedSource = (entry: VmEntry | null, host: HostName): boolean =>
  entry?.phase === 'unsettled' && entry.previous === host && entry.lastStarted < entry.epoch;

/**
 * Whether a VM's files may be removed when a migration to this host is over. Not if the VM has
 * since started migrating onward: the source of an unsettled migration keeps its image, which may
 * be the only one.
 */
export function mayRemove(
  entry: Pick<VmEntry, 'owner' | 'phase' | 'previous'> | null, host: HostName,
): boolean {
  if (entry === null) return true;
  return entry.owner !== host && !(entry.phase === 'unsettled' && entry.previous === host);
}

/** The target's half after a restart: the VM runs, its missing pages come. */
export class ResumedTarget {
  readonly session: TargetSession;
  readonly outcome: Promise<TakeOver>;
  isClosed = false;
  #stage: 'running' | 'ended' = 'running';

  constructor(options: {
    readonly session: TargetSession;
    readonly digest: string;
    readonly epoch: number;
    readonly log: Logger;
  }) {
    const { session, digest, epoch, log } = options;
    this.session = session;
    this.outcome = session.waitWhole().then(
      () => {
        log.info({ epoch }, 'every page is here');
        const detail = 'the runner of the target was replaced in post-copy';
        const exactness = plainReport('unverified', detail);
        return { kind: 'running', digest, epoch, exactness, stalls: null } as const;
      },
      (error: unknown) => {
        this.#stage = 'ended';
        log.warn({ error: String(error) }, 'the resumed post-copy ended');
        const coded = error instanceof CodedError ? error : null;
        const detail = coded?.detail ?? String(error);
        return { kind: 'gave-up', code: coded?.code ?? 'engine/failed', detail } as const;
      },
    );
  }

  get stage(): string {
    return this.#stage;
  }
  /** This runner does not know what was sent before it started, so it cannot verify. */
  readonly isChecked = true;
  checkProgress(): null {
    return null;
  }
  /** The switchover's messages are done; only lanes are needed now. */
  attach(link: PeerConversation): void {
    link.close();
  }
  /** The VM runs here: there is nothing to discard or to restart. */
  readonly isTorn = false;
  readonly isWaiting = false;
  readonly isTakingOver = false;
  discard(): void {}
  leave(): Promise<void> {
    return this.close();
  }
  close(): Promise<void> {
    this.isClosed = true;
    return this.session.close();
  }
}

/** The source's half after a restart: a frozen image that is served. */
export class ResumedSource {
  readonly migration: string;
  readonly sinceMs: number;
  readonly #session: SourceSession;

  constructor(options: {
    readonly migration: string; readonly session: SourceSession; readonly nowMs: number;
    readonly log: Logger;
  }) {
    const { migration, session, nowMs, log } = options;
    this.migration = migration;
    this.sinceMs = nowMs;
    this.#session = session;
    session.connect().catch(() => undefined);
    session.servePostCopy().then(
      () => log.info('the target has every page'),
      (error: unknown) => log.warn({ error: String(error) }, 'serving the frozen image ended'),
    );
  }

  get hasFailed(): boolean {
    return this.#session.snapshot().failure !== null;
  }
  setBandwidth(bytesPerSecond: number): void {
    this.#session.setBandwidth(bytesPerSecond);
  }
  close(): Promise<void> {
    return this.#session.close();
  }
}
