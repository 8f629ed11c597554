/** What all API servers of a cluster share through the ledger, and how long a copy is trusted. */
import { hash } from 'node:crypto';
import { join } from 'node:path';
import type { Logger } from 'pino';
import type { RecordLedger } from '../../../client/ledger/records.ts';
import type { ApiToken } from '../../../contracts/api/access.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmRequest } from '../../../contracts/input/vm-request.ts';
import type { StoredEmail } from '../../../contracts/monitoring/email.ts';
import type { Login } from '../identity/login-record.ts';
import { StateFile } from '../state-file.ts';
import { SharedFile } from './shared-file.ts';

export const sharedTiming = {
  syncEveryMs: 1_000,
  /** While the ledger replies, no caller is identified by an older copy. */
  freshMsMax: 2_000,
  /** While it does not, another server may have revoked a token. */
  trustedMsMax: { change: 60_000, read: 24 * 3_600_000 },
  noteEveryMs: 30_000,
} as const;

interface Parts {
  readonly stateDir: string;
  /** The audit log's public key, which only copies of this directory share. */
  readonly verifierKey: string;
  readonly ledger: () => Promise<RecordLedger>;
  readonly log: Pick<Logger, 'info' | 'warn'>;
  readonly now: () => number;
}

interface Notes {
  readonly source: string;
  readonly confirmedAtMs: number;
}

export class SharedState {
  /** By the name in the certificate. */
  readonly logins: SharedFile<Login>;
  /** By the digest of the secret. */
  readonly tokens: SharedFile<ApiToken>;
  /** When an admin last ended all sessions of each user. */
  readonly signOuts: SharedFile<number>;
  readonly templates: SharedFile<VmRequest>;
  /** When each alert was acted on, by request id. */
  readonly handledAlerts: SharedFile<number>;
  readonly email: SharedFile<StoredEmail>;
  readonly #parts: Parts;
  readonly #file: StateFile<Notes>;
  #notes: Notes;
  #problem: string | undefined;

  private constructor(parts: Parts) {
    this.#parts = parts;
    this.#file = new StateFile(join(parts.stateDir, 'ledger-copy.json'));
    this.#notes = this.#file.records.get('notes')
      ?? { source: hash('sha256', parts.verifierKey).slice(0, 32), confirmedAtMs: parts.now() };
    const common = { ...parts, source: this.#notes.source };
    this.logins = new SharedFile({ ...common, of: 'login', stem: 'logins' });
    this.tokens = new SharedFile({ ...common, of: 'token', stem: 'tokens', keepsForced: true });
    this.signOuts = new SharedFile<number>(
      { ...common, of: 'sign-out', stem: 'signed-out', merge: Math.max, keepsForced: true });
    this.templates = new SharedFile({ ...common, of: 'template', stem: 'templates' });
    this.handledAlerts = new SharedFile({ ...common, of: 'alert', stem: 'alerts' });
    this.email = new SharedFile({ ...common, of: 'email', stem: 'email' });
  }

  /** Needs no ledger. */
  static async open(parts: Parts): Promise<SharedState> {
    const state = new SharedState(parts);
    if (state.#file.records.size === 0) await state.#note(state.#notes.confirmedAtMs);
    return state;
  }

  /** Brings every copy up to date. Logs a failure when it begins and when it ends. */
  async sync(): Promise<void> {
    const files = this.#files();
    const results = await Promise.allSettled(files.map((file) => file.sync()));
    const [failure] = files.flatMap((file) => file.failure ?? []);
    const { log } = this.#parts;
    if (failure !== undefined && failure.code !== this.#problem) {
      log.warn({ code: failure.code, remedy: failure.remedy }, 'tokens and templates are served '
        + `from this server's copy and cannot be added. ${failure.message}: ${failure.detail}`);
    } else if (failure === undefined && this.#problem !== undefined) {
      log.info('tokens and templates are in step with the ledger');
    }
    this.#problem = failure?.code;
    const confirmedAtMs = this.#confirmedAtMs();
    const isStored = failure !== undefined || results.every(({ status }) => status === 'fulfilled');
    const isDue = Math.abs(confirmedAtMs - this.#notes.confirmedAtMs) > sharedTiming.noteEveryMs;
    if (isStored && isDue) await this.#note(confirmedAtMs);
  }

  /** To be awaited before a caller is identified. */
  async refresh(): Promise<void> {
    if (this.#ageMs() <= sharedTiming.freshMsMax) return;
    await Promise.all([this.logins, this.tokens, this.signOuts].map((file) => file.latest()));
  }

  /** Failure: ownership/unreachable. */
  requireTrusted(use: keyof typeof sharedTiming.trustedMsMax): void {
    if (this.#ageMs() <= sharedTiming.trustedMsMax[use]) return;
    const since = new Date(this.#confirmedAtMs()).toISOString();
    const { detail = 'no reply' } = this.tokens.failure ?? this.signOuts.failure ?? {};
    throw new CodedError('ownership/unreachable', `${detail}; this API server has not learned of `
      + `revoked access since ${since}, so ${use}s need an operator's certificate`);
  }

  /** Lets writes of the copies end, but does not wait long for the ledger. */
  async close(): Promise<void> {
    await Promise.all(this.#files().map((file) => file.latest()));
  }

  #files() {
    return [
      this.logins, this.tokens, this.signOuts, this.templates, this.handledAlerts, this.email];
  }

  #confirmedAtMs(): number {
    return Math.min(...[this.tokens, this.signOuts]
      .map(({ confirmedAtMs = this.#notes.confirmedAtMs }) => confirmedAtMs));
  }

  /** A clock that was set back must not make a copy look new. */
  #ageMs(): number {
    return Math.abs(this.#parts.now() - this.#confirmedAtMs());
  }

  async #note(confirmedAtMs: number): Promise<void> {
    const notes = { ...this.#notes, confirmedAtMs };
    await this.#file.update((file) => file.set('notes', notes));
    this.#notes = notes;
  }
}
