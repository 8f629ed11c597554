/** Identity from an OpenID Connect provider: access tokens, and the code flow for browsers. */
import type { Context } from 'hono';
import { deleteCookie, getCookie, setCookie } from 'hono/cookie';
import { createRemoteJWKSet, jwtVerify } from 'jose';
import * as openid from 'openid-client';
import type { Principal } from '../../../contracts/api/access.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { readInputText } from '../../../lib/input-file.ts';
import type { ApiConfig } from '../config.ts';

const flowCookie = 'novacron_sign_in';
const algorithms = ['RS256', 'RS384', 'RS512', 'PS256', 'ES256', 'ES384', 'EdDSA'];

export class Oidc {
  readonly #settings: NonNullable<ApiConfig['oidc']>;
  readonly #publicUrl: string | null;
  readonly #secret: string | undefined;
  #provider: ReturnType<typeof discover> | null = null;

  constructor(settings: NonNullable<ApiConfig['oidc']>, publicUrl: string | null) {
    this.#settings = settings;
    this.#publicUrl = publicUrl;
    this.#secret = settings.clientSecretPath && readInputText(settings.clientSecretPath).trim();
  }

  async ofAccessToken(jwt: string, nowMs: number): Promise<Principal> {
    const { client, keys } = await this.#discover();
    const { payload } = await jwtVerify(jwt, keys, {
      issuer: client.serverMetadata().issuer, audience: this.#settings.audience, algorithms,
      requiredClaims: ['exp'], clockTolerance: '30s', currentDate: new Date(nowMs),
    });
    return this.#principalOf(payload);
  }

  /** Returns the provider's sign-in page. The cookie ties its answer to this browser. */
  async begin(http: Context): Promise<string> {
    const [state, verifier] = [openid.randomState(), openid.randomPKCECodeVerifier()];
    const callback = this.#callback(http);
    setCookie(http, flowCookie, `${state}.${verifier}`,
      { httpOnly: true, sameSite: 'Lax', maxAge: 600, secure: callback.protocol === 'https:' });
    return openid.buildAuthorizationUrl((await this.#discover()).client, {
      redirect_uri: callback.href, scope: this.#settings.scope, state,
      code_challenge: await openid.calculatePKCECodeChallenge(verifier),
      code_challenge_method: 'S256',
    }).href;
  }

  async finish(http: Context): Promise<Principal> {
    const [expectedState, pkceCodeVerifier] = getCookie(http, flowCookie)?.split('.') ?? [];
    deleteCookie(http, flowCookie);
    const answer = Object.assign(this.#callback(http), { search: new URL(http.req.url).search });
    try {
      if (!expectedState || !pkceCodeVerifier) throw new Error('this browser did not start it');
      const tokens = await openid.authorizationCodeGrant((await this.#discover()).client, answer,
        { expectedState, pkceCodeVerifier, idTokenExpected: true });
      return this.#principalOf({ ...tokens.claims() });
    } catch (error) {
      throw new CodedError('api/unauthenticated', `sign-in failed: ${(error as Error).message}`);
    }
  }

  #callback(http: Context): URL {
    return new URL('/v1/oidc/callback', this.#publicUrl ?? http.req.url);
  }

  /** On first use, so that the server starts while the provider is down. */
  #discover(): ReturnType<typeof discover> {
    return this.#provider ??= discover(this.#settings, this.#secret).catch((error: Error) => {
      this.#provider = null;
      throw new CodedError('api/unauthenticated', `${this.#settings.issuer}: ${error.message}`);
    });
  }

  #principalOf(claims: Readonly<Record<string, unknown>>): Principal {
    const { userClaim, groupsClaim, grants } = this.#settings;
    const [user, groups] = [claims[userClaim], [claims[groupsClaim]].flat()];
    if (typeof user !== 'string') throw new Error(`it has no claim ${userClaim}`);
    return { name: `oidc:${user}`, grants: grants.filter(({ group }) => groups.includes(group)) };
  }
}

async function discover(
  { issuer, audience, clientId = audience }: NonNullable<ApiConfig['oidc']>, secret?: string,
) {
  // The configuration allows plain HTTP only on loopback.
  const execute = issuer.startsWith('http:') ? [openid.allowInsecureRequests] : [];
  const client = await openid.discovery(new URL(issuer), clientId, undefined,
    secret === undefined ? openid.None() : openid.ClientSecretBasic(secret),
    { execute, timeout: 5 });
  return { client, keys: createRemoteJWKSet(new URL(client.serverMetadata().jwks_uri ?? '')) };
}
