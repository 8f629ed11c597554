/** API tokens. Only their SHA-256 digests are stored. */
import { hash, randomBytes } from 'node:crypto';
import type { ApiToken, Principal } from '../../../contracts/api/access.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { StateFile } from '../state-file.ts';

export const tokenPrefix = 'nct_';
const tokenCountMax = 10_000;

export class Tokens {
  /** By digest. */
  readonly #file: StateFile<ApiToken>;

  constructor(path: string) {
    this.#file = new StateFile(path);
  }

  list(): ApiToken[] {
    return [...this.#file.records.values()];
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
      if (tokens.size >= tokenCountMax) {
        throw new CodedError('input/invalid', `there are ${tokenCountMax} tokens: revoke some`);
      }
      const secret = `${tokenPrefix}${randomBytes(32).toString('base64url')}`;
      tokens.set(hash('sha256', secret), token);
      return secret;
    });
  }

  revoke(name: string): Promise<ApiToken> {
    return this.#file.update((tokens) => {
      const found = [...tokens].find(([, token]) => token.name === name);
      if (found === undefined) throw new CodedError('api/unknown', `no token is named ${name}`);
      tokens.delete(found[0]);
      return found[1];
    });
  }

  authenticate(secret: string, nowMs: number): Principal {
    const token = this.#file.records.get(hash('sha256', secret));
    if (token === undefined) {
      throw new CodedError('api/unauthenticated', 'the token is unknown or revoked');
    }
    const { name, role, project, expiresAtMs } = token;
    if (nowMs < expiresAtMs) return { name: `token:${name}`, grants: [{ role, project }] };
    throw new CodedError('api/unauthenticated',
      `the token ${name} expired at ${new Date(expiresAtMs).toISOString()}`);
  }
}
