/** The certificates that `novacron login` got, for an API token or by the device flow. */
import { randomBytes } from 'node:crypto';
import type { Backend } from '../../../client/backend.ts';
import { hasCode } from '../../../client/failure-of-error.ts';
import type { Principal } from '../../../contracts/api/access.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { revokeLogin, signLogin } from '../../../lib/pki/authority-client.ts';
import { loginKey, loginLifeMs, loginName } from '../../../lib/pki/logins.ts';
import { packRevocations } from '../../../lib/pki/revocation.ts';
import type { SharedFile } from '../shared/shared-file.ts';
import type { SharedState } from '../shared/shared-state.ts';
import type { ProviderSession } from './claims.ts';
import type { Login } from './login-record.ts';
import { sessionLifeMs } from './sessions.ts';
import type { SessionFacts, SessionFilter } from './sessions.ts';
import type { Tokens } from './tokens.ts';

export interface Applicant {
  readonly user: string;
  readonly address: string | undefined;
  /** Uses up an approved device flow. Throws if that has been used or ended. */
  readonly redeem?: () => ProviderSession | undefined;
}

interface Parts {
  readonly state: SharedState;
  readonly backend: Backend;
  readonly tokens: Tokens;
  readonly now: () => number;
}

const certificateName = ({ name }: Principal): string => /^certificate:(.*)/.exec(name)?.[1] ?? '';

export class Logins {
  readonly #parts: Parts;
  readonly #file: SharedFile<Login>;
  #last: Promise<unknown> = Promise.resolve();

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#file = parts.state.logins;
  }

  /** Failures: api/forbidden, api/unauthenticated, input/invalid, host/unreachable. */
  begin({ user, address, redeem }: Applicant, publicKey: string, validMs: number) {
    loginKey(publicKey);
    return this.#inTurn(async () => {
      const authority = await this.#authority();
      const startedAtMs = this.#parts.now();
      const token = this.#parts.tokens.list().find(({ name }) => `token:${name}` === user);
      // Otherwise a login or a session could prolong itself.
      if (token === undefined && redeem === undefined) {
        throw new CodedError('api/forbidden', 'a login needs an API token or the device flow');
      }
      // The provider is not asked again, so its roles last no longer than in a browser.
      const lifeMsMax = token ? token.expiresAtMs - startedAtMs : sessionLifeMs.browser;
      const lifeMs = Math.min(validMs, lifeMsMax);
      if (lifeMs < loginLifeMs.min) {
        throw new CodedError('input/invalid', `${user} is about to expire`);
      }
      const name = loginName(randomBytes(4).toString('hex'), user);
      const expiresAtMs = startedAtMs + lifeMs;
      let login: Login | undefined;
      // Recorded first, and in one step with `redeem`, so that no revocation can miss it.
      await this.#file.update((logins) => logins.set(name, login ??= {
        state: 'open', user, address, startedAtMs, expiresAtMs, provider: redeem?.(),
        token: token && { name: token.name, createdAtMs: token.createdAtMs },
      }));
      const signed = await signLogin(authority, { name, publicKey, validMs: lifeMs })
        .catch(async (error: unknown) => {
          await this.endAll(({ id }) => id === name);
          throw error;
        });
      return { ...signed, name, user, expiresAtMs, authority: authority.endpoint };
    });
  }

  list(): SessionFacts[] {
    return [...this.#file.records].filter(([, login]) => this.#isOpen(login))
      .map(([id, login]) => ({ ...login, id, kind: 'cli' }));
  }

  /** The user behind a login, or the name of any other principal. */
  userOf(principal: Principal): string {
    return this.#file.records.get(certificateName(principal))?.user ?? principal.name;
  }

  /** Whether the principal is a login that has ended, even before its certificate is revoked. */
  hasEnded(principal: Principal): boolean {
    const login = this.#file.records.get(certificateName(principal));
    return login !== undefined && !this.#isOpen(login);
  }

  /** Ends the principal's login. Returns false if it is none. */
  async end(principal: Principal): Promise<boolean> {
    const name = certificateName(principal);
    if (!this.#file.records.has(name)) return false;
    await this.endAll(({ id }) => id === name);
    await this.revokeEnded();
    return true;
  }

  /** The API refuses them from now on, and the rest of the cluster after `revokeEnded`. */
  async endAll(matches: SessionFilter): Promise<SessionFacts[]> {
    // This also waits for a login that is being recorded.
    await this.#file.sync().catch(() => undefined);
    const found = this.list().filter(matches);
    await this.#file.force(
      found.map(({ id }) => [id, { ...this.#file.records.get(id)!, state: 'ended' }]));
    return found;
  }

  /** Revokes the certificates of ended logins. If it throws, a later call does the rest. */
  revokeEnded(ofUser?: string): Promise<void> {
    return this.#inTurn(async () => {
      for (const [name, login] of this.#file.records) {
        if (this.#isOpen(login) || (ofUser !== undefined && login.user !== ofUser)) continue;
        if (login.state === 'open' && await this.#isOpenByLedger(login)) continue;
        // An expired one too, because open connections outlive their certificate.
        const list = await revokeLogin(await this.#authority(), name);
        await (await this.#parts.backend.ledger()).publishRevocations(packRevocations(list));
        await this.#file.force([[name, null]]);
      }
    });
  }

  /** The copy of the logins can be newer than that of the tokens. */
  async #isOpenByLedger(login: Login): Promise<boolean> {
    await this.#parts.state.tokens.sync().catch((error: unknown) => {
      if (!hasCode(error, 'ownership/outdated')) throw error;
    });
    return this.#isOpen(login);
  }

  #isOpen({ state, token, expiresAtMs }: Login): boolean {
    const { tokens } = this.#parts.state;
    if (state !== 'open' || this.#parts.now() >= expiresAtMs) return false;
    return token === undefined || [...tokens.records.values()].some(({ name, createdAtMs }) =>
      name === token.name && createdAtMs === token.createdAtMs);
  }

  async #authority() {
    const { authority: endpoint, tls: material } = await this.#parts.backend.config();
    if (endpoint !== undefined) return { endpoint, material };
    throw new CodedError('input/invalid',
      "logins need `authority` in the API server's command-line configuration");
  }

  #inTurn<Result>(action: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(action);
    this.#last = result.catch(() => undefined);
    return result;
  }
}
