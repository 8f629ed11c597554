/** API tokens. Only their SHA-256 digests are stored. */
import { hash, randomBytes } from 'node:crypto';
import { hasCode } from '../../../client/failure-of-error.ts';
import type { ApiToken, Principal } from '../../../contracts/api/access.ts';
import { CodedError } from '../../../contracts/failures.ts';
import type { SharedFile } from '../shared/shared-file.ts';

export const tokenPrefix = 'nct_';
const tokenCountMax = 10_000;

/** A token that has made another stays, because `heldBy` finds the other's user through it. */
function dropOldestExpired(tokens: Map<string, ApiToken>, nowMs: number): void {
  const makers = new Set([...tokens.values()].map(({ createdBy }) => createdBy));
  const [oldest] = [...tokens]
    .filter(([, { name, expiresAtMs }]) => expiresAtMs <= nowMs && !makers.has(`token:${name}`))
    .sort(([, a], [, b]) => a.expiresAtMs - b.expiresAtMs);
  if (oldest === undefined) {
    throw new CodedError('input/invalid', `there are ${tokenCountMax} tokens: revoke some`);
  }
  tokens.delete(oldest[0]);
}

export class Tokens {
  /** By digest. */
  readonly #file: SharedFile<ApiToken>;

  constructor(file: SharedFile<ApiToken>) {
    this.#file = file;
  }

  /** Oldest first. */
  list(): ApiToken[] {
    return [...this.#file.records.values()].sort((a, b) => a.createdAtMs - b.createdAtMs);
  }

  /** The working tokens that a user is or has made, also by way of other tokens. */
  heldBy(user: string, nowMs: number): ApiToken[] {
    const holders = new Set([user]);
    // One pass is enough, because tokens are in the order of their creation.
    for (const { name, createdBy } of this.list()) {
      if (holders.has(createdBy)) holders.add(`token:${name}`);
    }
    return this.list()
      .filter(({ name, expiresAtMs }) => holders.has(`token:${name}`) && nowMs < expiresAtMs);
  }

  /** Returns the secret. */
  create(token: ApiToken): Promise<string> {
    return this.#file.update((tokens) => {
      if (this.list().some(({ name }) => name === token.name)) {
        throw new CodedError('api/exists', `the token ${token.name}`);
      }
      if (tokens.size >= tokenCountMax) dropOldestExpired(tokens, token.createdAtMs);
      const secret = `${tokenPrefix}${randomBytes(32).toString('base64url')}`;
      tokens.set(hash('sha256', secret), token);
      return secret;
    });
  }

  /** Failures: api/unknown, and ownership/unreachable if only this server refuses it so far. */
  async revoke(name: string): Promise<ApiToken> {
    const [token] = await this.revokeAll((one) => one.name === name);
    if (token === undefined) throw new CodedError('api/unknown', `no token is named ${name}`);
    return token;
  }

  async revokeAll(matches: (token: ApiToken) => boolean): Promise<ApiToken[]> {
    const found = [...await this.#file.latest()].filter(([, token]) => matches(token));
    const tokens = found.map(([, token]) => token);
    // A token that the copy lacks may exist.
    const problem = found.length > 0 ? await this.#file.force(found.map(([key]) => [key, null]))
      : await this.#file.sync().then(() => null, (error: unknown) => {
        if (hasCode(error, 'ownership/outdated')) return null;
        throw error;
      });
    if (problem === null) return tokens;
    const names = tokens.map(({ name }) => name).join(', ');
    throw new CodedError('ownership/unreachable',
      `${problem}; this API server refuses ${names} from now on, and tells the ledger when it can`);
  }

  async authenticate(secret: string, nowMs: number): Promise<Principal> {
    const digest = hash('sha256', secret);
    // Another server may have created it a moment ago.
    const token = this.#file.records.get(digest) ?? (await this.#file.latest()).get(digest);
    if (token === undefined) {
      throw new CodedError('api/unauthenticated', 'the token is unknown or revoked');
    }
    const { name, role, project, expiresAtMs } = token;
    if (nowMs < expiresAtMs) return { name: `token:${name}`, grants: [{ role, project }] };
    throw new CodedError('api/unauthenticated',
      `the token ${name} expired at ${new Date(expiresAtMs).toISOString()}`);
  }
}
