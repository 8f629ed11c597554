/** One client at an OpenID Connect provider: its discovery, its tokens and its errors. */
import { createRemoteJWKSet, errors, jwtVerify } from 'jose';
import type { JWTVerifyGetKey, JWTVerifyOptions, JWTVerifyResult } from 'jose';
import * as openid from 'openid-client';
import type { Principal } from '../../../contracts/api/access.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { readInputText } from '../../../lib/input-file.ts';
import { lacksClaims, principalOf } from './claims.ts';
import type { Claims, OidcSettings, ProviderSession } from './claims.ts';

const algorithms = ['RS256', 'RS384', 'RS512', 'PS256', 'ES256', 'ES384', 'EdDSA'];

export interface ProviderUser {
  readonly principal: Principal;
  readonly provider: ProviderSession;
}

interface Registration {
  readonly clientId: string;
  readonly clientSecretPath?: string | undefined;
}

interface Discovered {
  readonly client: openid.Configuration;
  readonly keys: JWTVerifyGetKey;
}

interface OAuthError {
  readonly error?: string | undefined;
  readonly error_description?: string | undefined;
}

/** The provider's own error, if it sent one. */
export function oauthErrorOf(error: unknown): OAuthError {
  if (error instanceof openid.WWWAuthenticateChallengeError) {
    return error.cause[0]?.parameters ?? {};
  }
  return error instanceof openid.ResponseBodyError
    || error instanceof openid.AuthorizationResponseError ? error : {};
}

/**
 * The libraries' messages leave out what the provider said, and the values that they refused.
 * `section` holds the client's keys in the configuration.
 */
export function causeOf(error: unknown, section: string = 'oidc'): string {
  const { message, cause } = error as Error;
  if (error instanceof errors.JWTClaimValidationFailed && error.reason === 'check_failed') {
    return `${message}: ${JSON.stringify(error.payload[error.claim])}`;
  }
  const answer = oauthErrorOf(error);
  if (answer.error === undefined) {
    if (cause instanceof Response) return `${message}: status ${cause.status}`;
    return cause instanceof Error ? `${message}: ${cause.message}` : message;
  }
  const said = [answer.error, answer.error_description ?? []].flat().join(': ').slice(0, 300);
  const keys = `${section}.clientId, ${section}.clientSecretPath and oidc.clientAuthMethod`;
  const hint = answer.error === 'invalid_client' ? `; check ${keys}` : '';
  return `the provider answered ${said}${hint}`;
}

export class ProviderClient {
  readonly #settings: OidcSettings;
  readonly #clientId: string;
  readonly #secret: string | undefined;
  readonly #fetch: openid.CustomFetch | undefined;
  #discovered: Promise<Discovered> | null = null;

  constructor(settings: OidcSettings, registration: Registration, fetch?: openid.CustomFetch) {
    const { clientId, clientSecretPath } = registration;
    this.#settings = settings;
    this.#clientId = clientId;
    this.#secret = clientSecretPath && readInputText(clientSecretPath).trim();
    this.#fetch = fetch;
  }

  async configuration(): Promise<openid.Configuration> {
    return (await this.#discoverOnce()).client;
  }

  /** Okta has claims only at its userinfo endpoint, and Keycloak roles only in the access token. */
  async userOf(idToken: openid.IDToken, accessToken: string): Promise<ProviderUser> {
    const { sub, sid } = idToken;
    const client = await this.configuration();
    const sources: Claims[] = [idToken];
    const problems: string[] = [];
    if (lacksClaims(this.#settings, sources) && client.serverMetadata().userinfo_endpoint) {
      await openid.fetchUserInfo(client, accessToken, sub).then(
        (claims) => sources.push(claims),
        (error: unknown) => problems.push(`the userinfo endpoint failed: ${causeOf(error)}`));
    }
    if (lacksClaims(this.#settings, sources)) {
      // Many access tokens are opaque, which is no problem to report.
      const verified = await this.verify(accessToken, { subject: sub }).catch(() => null);
      if (verified !== null) sources.push(verified.payload);
    }
    return {
      principal: principalOf(this.#settings, sources, problems),
      provider: { sub, ...(typeof sid === 'string' && { sid }) },
    };
  }

  async verify(jwt: string, expected: JWTVerifyOptions): Promise<JWTVerifyResult> {
    const { client, keys } = await this.#discoverOnce();
    return jwtVerify(jwt, keys, {
      issuer: client.serverMetadata().issuer, algorithms, requiredClaims: ['exp'],
      clockTolerance: '30s', ...expected,
    }).catch((error: unknown) => { throw new Error(causeOf(error)); });
  }

  /** On first use, so that the server starts while the provider is down. */
  #discoverOnce(): Promise<Discovered> {
    return this.#discovered ??= this.#discover().catch((error: unknown) => {
      this.#discovered = null;
      throw new CodedError('api/unauthenticated', `${this.#settings.issuer}: ${causeOf(error)}`);
    });
  }

  async #discover(): Promise<Discovered> {
    const { issuer, clientAuthMethod } = this.#settings;
    const withSecret = clientAuthMethod === 'client_secret_post'
      ? openid.ClientSecretPost : openid.ClientSecretBasic;
    const authentication = this.#secret === undefined ? openid.None() : withSecret(this.#secret);
    // The configuration allows plain HTTP only on loopback.
    const execute = issuer.startsWith('http:') ? [openid.allowInsecureRequests] : [];
    const client = await openid.discovery(
      new URL(issuer), this.#clientId, undefined, authentication, { execute, timeout: 5 });
    if (this.#fetch !== undefined) client[openid.customFetch] = this.#fetch;
    return { client, keys: createRemoteJWKSet(new URL(client.serverMetadata().jwks_uri ?? '')) };
  }
}
