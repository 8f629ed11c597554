/**
 * The device flow of RFC 8628, which the server runs for the CLI. The client's secret and the
 * provider's tokens stay here. Each poll of the CLI makes at most one request to the provider, so
 * nothing goes on after the CLI has stopped.
 */
import { randomBytes } from 'node:crypto';
import * as openid from 'openid-client';
import type { DeviceCode } from '../../../contracts/api/sessions.ts';
import { CodedError } from '../../../contracts/failures.ts';
import { networkOf } from '../limits/caller-address.ts';
import { tokenBuckets } from '../rate-limit.ts';
import type { Take } from '../rate-limit.ts';
import type { OidcSettings } from './claims.ts';
import { causeOf, oauthErrorOf, ProviderClient } from './provider-client.ts';
import type { ProviderUser } from './provider-client.ts';

const grantType = 'urn:ietf:params:oauth:grant-type:device_code';
/** Both are set by RFC 8628. */
const intervalSecondsDefault = 5;
const slowDownMs = 5_000;
const lifeMsMax = 30 * 60_000;
const outageCountMax = 3;
const flowCountMax = 10_000;
/** For each address: anyone may start a flow, and providers have a quota for each client. */
const starts = { perSecond: 1 / 60, burst: 20 };

const expired = 'the code has expired, or the API server has restarted';
const denied = 'the request was denied at the provider';
/** `authorization_declined` is Entra ID's. */
const endings = new Map<string | undefined, string>([
  ['access_denied', denied], ['authorization_declined', denied],
  ['expired_token', 'the code has expired'],
]);

interface Flow {
  readonly deviceCode: string;
  readonly expiresAtMs: number;
  intervalMs: number;
  nextPollAtMs: number;
  /** Polls in a row that the provider did not answer. */
  outageCount: number;
}

export type Poll =
  | { readonly state: 'pending'; readonly waitMs: number }
  | { readonly state: 'approved'; readonly user: ProviderUser };

/** Google sends `verification_url` and `error_code`, where the library needs the RFC's names. */
const withStandardNames: openid.CustomFetch = async (url, options) => {
  const response = await fetch(url, options as RequestInit);
  const body = await response.clone().json().catch(() => null) as Record<string, unknown> | null;
  if (body?.['verification_url'] === undefined && body?.['error_code'] === undefined) {
    return response;
  }
  const renamed = { verification_uri: body['verification_url'], error: body['error_code'] };
  return Response.json({ ...renamed, ...body }, { status: response.status });
};

/** No connection, no answer in time, or an overloaded provider. */
function isOutage(error: unknown): boolean {
  const { code, cause, status = 0 } = error as { code?: string; cause?: unknown; status?: number };
  const httpStatus = cause instanceof Response ? cause.status : status;
  return error instanceof TypeError || code === 'OAUTH_TIMEOUT'
    || httpStatus === 429 || httpStatus >= 500;
}

function failureOf(error: unknown): CodedError {
  const cause = error instanceof CodedError ? error.detail : causeOf(error, 'oidc.device');
  const ending = endings.get(oauthErrorOf(error).error);
  return new CodedError('login/failed', ending === undefined ? cause : `${ending} (${cause})`);
}

export class DeviceFlows {
  readonly #client: ProviderClient;
  readonly #scope: string;
  readonly #now: () => number;
  readonly #starts: Take;
  /** By the secret that the CLI polls with. */
  readonly #flows = new Map<string, Flow>();

  constructor(
    settings: OidcSettings, device: NonNullable<OidcSettings['device']>, now: () => number,
  ) {
    this.#client = new ProviderClient(settings, device, withStandardNames);
    this.#scope = device.scope ?? settings.scope;
    this.#now = now;
    this.#starts = tokenBuckets(starts, now);
  }

  /** Failures: api/rate, login/failed. */
  async begin(address: string): Promise<DeviceCode> {
    this.#admit(address);
    const answer = await this.#requestCode().catch((error: unknown) => { throw failureOf(error); });
    const flow = randomBytes(32).toString('base64url');
    const intervalMs = Math.ceil(answer.interval ?? intervalSecondsDefault) * 1_000;
    const expiresAtMs = this.#now() + Math.min(Math.ceil(answer.expires_in) * 1_000, lifeMsMax);
    this.#flows.set(flow, {
      deviceCode: answer.device_code, expiresAtMs, intervalMs, outageCount: 0,
      nextPollAtMs: this.#now() + intervalMs,
    });
    return {
      flow, userCode: answer.user_code, expiresAtMs, waitMs: intervalMs,
      verificationUrl: answer.verification_uri_complete ?? answer.verification_uri,
    };
  }

  /** Failure: login/failed, which ends the flow. */
  async poll(secret: string): Promise<Poll> {
    const flow = this.#flows.get(secret);
    if (flow === undefined || this.#now() >= flow.expiresAtMs) {
      throw new CodedError('login/failed', expired);
    }
    const earlyMs = flow.nextPollAtMs - this.#now();
    if (earlyMs > 0) return { state: 'pending', waitMs: Math.min(earlyMs, flow.intervalMs) };
    // A provider may revoke the grant if its code is redeemed twice.
    flow.nextPollAtMs = Infinity;
    try {
      const user = await this.#redeem(flow);
      this.#flows.delete(secret);
      return { state: 'approved', user };
    } catch (error) {
      const code = oauthErrorOf(error).error;
      if (code === 'authorization_pending' || code === 'slow_down') {
        flow.outageCount = 0;
        if (code === 'slow_down') flow.intervalMs += slowDownMs;
      } else if (isOutage(error) && flow.outageCount < outageCountMax) {
        flow.outageCount += 1;
      } else {
        this.#flows.delete(secret);
        throw failureOf(error);
      }
      const waitMs = flow.intervalMs * 2 ** flow.outageCount;
      flow.nextPollAtMs = this.#now() + waitMs;
      return { state: 'pending', waitMs };
    }
  }

  #admit(address: string): void {
    if (this.#starts(networkOf(address)) === null) {
      throw new CodedError('api/rate', `${address} has started too many logins: wait a minute`);
    }
    for (const [secret, { expiresAtMs }] of this.#flows) {
      if (this.#now() >= expiresAtMs) this.#flows.delete(secret);
    }
    if (this.#flows.size >= flowCountMax) {
      throw new CodedError('api/rate', `${flowCountMax} logins are unfinished: use an API token`);
    }
  }

  async #requestCode(): Promise<openid.DeviceAuthorizationResponse> {
    const client = await this.#client.configuration();
    const { issuer, device_authorization_endpoint: endpoint } = client.serverMetadata();
    if (endpoint === undefined) throw new Error(`${issuer} does not offer the device flow`);
    return openid.initiateDeviceAuthorization(client, { scope: this.#scope });
  }

  async #redeem({ deviceCode }: Flow): Promise<ProviderUser> {
    const tokens = await openid.genericGrantRequest(
      await this.#client.configuration(), grantType, { device_code: deviceCode });
    const idToken = tokens.claims();
    if (idToken !== undefined) return this.#client.userOf(idToken, tokens.access_token);
    throw new Error('the provider sent no ID token: add openid to oidc.device.scope');
  }
}
