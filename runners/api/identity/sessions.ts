/** The sessions that a secret opens, in memory: those of browsers, and approved device flows. */
import { randomBytes } from 'node:crypto';
import type { Principal } from '../../../contracts/api/access.ts';
import type { SessionView } from '../../../contracts/api/sessions.ts';
import type { ProviderSession } from './claims.ts';

/** The CLI exchanges its session for a login at once. */
export const sessionLifeMs = { browser: 12 * 3_600_000, cli: 60_000 } as const;

/** What sessions and logins share. */
export interface SessionFacts extends SessionView {
  readonly provider?: ProviderSession | undefined;
}
export type SessionFilter = (session: SessionFacts) => boolean;

export interface Session extends SessionFacts {
  /** Runs on every request, so a session ends when its token is revoked. */
  readonly verify: () => Promise<Principal>;
}
export type NewSession = Omit<Session, 'id' | 'startedAtMs' | 'expiresAtMs'>;

export class Sessions {
  /** Oldest first. */
  readonly #bySecret = new Map<string, Session>();
  readonly #countMax: number;

  constructor(countMax: number) {
    this.#countMax = countMax;
  }

  /** Returns the secret. In a full table, the user with the most sessions loses the oldest. */
  add(session: NewSession, nowMs: number): string {
    this.#dropExpired(nowMs);
    const secret = randomBytes(32).toString('base64url');
    this.#bySecret.set(secret, {
      ...session, id: `${session.kind}-${randomBytes(6).toString('hex')}`,
      startedAtMs: nowMs, expiresAtMs: nowMs + sessionLifeMs[session.kind],
    });
    if (this.#bySecret.size > this.#countMax) {
      const most = [...Map.groupBy(this.#bySecret, ([, { user }]) => user).values()]
        .reduce((one, other) => (other.length > one.length ? other : one));
      this.#bySecret.delete(most[0]![0]);
    }
    return secret;
  }

  find(secret: string, nowMs: number): Session | undefined {
    const session = this.#bySecret.get(secret);
    return session !== undefined && nowMs < session.expiresAtMs ? session : undefined;
  }

  /** Leaves out those whose token no longer works. */
  async list(nowMs: number): Promise<Session[]> {
    this.#dropExpired(nowMs);
    const checked = [...this.#bySecret.values()]
      .map((session) => session.verify().then(() => [session], () => []));
    return (await Promise.all(checked)).flat();
  }

  end(secret: string): boolean {
    return this.#bySecret.delete(secret);
  }

  endAll(matches: SessionFilter, nowMs: number): Session[] {
    this.#dropExpired(nowMs);
    const found = [...this.#bySecret].filter(([, session]) => matches(session));
    for (const [secret] of found) this.#bySecret.delete(secret);
    return found.map(([, session]) => session);
  }

  #dropExpired(nowMs: number): void {
    for (const [secret, { expiresAtMs }] of this.#bySecret) {
      if (nowMs >= expiresAtMs) this.#bySecret.delete(secret);
    }
  }
}
