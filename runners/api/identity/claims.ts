/** What a provider's claims mean: the user, the roles, and the kind of token. Pure. */
import type { Principal } from '../../../contracts/api/access.ts';
import type { FailureReport } from '../../../contracts/failures.ts';
import type { ApiConfig } from '../config.ts';

export type OidcSettings = NonNullable<ApiConfig['oidc']>;
export type Claims = Readonly<Record<string, unknown>>;

const logoutEvent = 'http://schemas.openid.net/event/backchannel-logout';
const clockToleranceMs = 30_000;
const shownValueCountMax = 5;
const shownValueLengthMax = 60;

/** A claim by its name, or by a path with dots. Names may have dots too, as URLs do. */
function claimAt(claims: unknown, path: string): unknown {
  if (typeof claims !== 'object' || claims === null) return undefined;
  if (Object.hasOwn(claims, path)) return (claims as Claims)[path] ?? undefined;
  return Object.entries(claims).filter(([name]) => path.startsWith(`${name}.`))
    .map(([name, inner]) => claimAt(inner, path.slice(name.length + 1)))
    .find((value) => value !== undefined);
}

/** The first source that has a claim decides it. */
const firstClaim = (sources: readonly Claims[], path: string): unknown =>
  sources.map((claims) => claimAt(claims, path)).find((value) => value !== undefined);

const valuesOf = (sources: readonly Claims[], path: string): unknown[] =>
  [firstClaim(sources, path) ?? []].flat();

const grantClaims = ({ grants, groupsClaim }: OidcSettings): string[] =>
  [...new Set(grants.map(({ claim = groupsClaim }) => claim))];

export const lacksClaims = (settings: OidcSettings, sources: readonly Claims[]): boolean =>
  [settings.userClaim, ...grantClaims(settings)]
    .some((path) => firstClaim(sources, path) === undefined);

const absence = (path: string): string => `the provider sent no claim ${path}: `
  + 'check that the user has one, and that the client and oidc.scope release it';

function whyUnmatched(sources: readonly Claims[], path: string): string {
  // Entra ID replaces a long list by a reference to its own API.
  if (firstClaim(sources, `_claim_names.${path}`) !== undefined
    || (path === 'groups' && firstClaim(sources, 'hasgroups') === true)) {
    return `the provider left out the claim ${path}, as it does for a user in too many groups: `
      + 'have it send app roles, or only the groups that are assigned to the application';
  }
  const values = valuesOf(sources, path);
  if (values.length === 0) return absence(path);
  const shown = values.slice(0, shownValueCountMax)
    .map((value) => JSON.stringify(value).slice(0, shownValueLengthMax)).join(', ');
  const more = values.length - shownValueCountMax;
  const found = `the claim ${path} has ${shown}${more > 0 ? ` and ${more} more` : ''}`;
  return path === 'email' && firstClaim(sources, 'email_verified') !== true
    ? `${found}, which the provider has not verified`
    : `${found}, which no entry of oidc.grants names exactly`;
}

/** `problems` say why a source is missing. Throws if no source names the user. */
export function principalOf(
  settings: OidcSettings, sources: readonly Claims[], problems: readonly string[] = [],
): Principal {
  const { userClaim, groupsClaim } = settings;
  const user = firstClaim(sources, userClaim);
  if (typeof user !== 'string') throw new Error([absence(userClaim), ...problems].join('; '));
  const paths = grantClaims(settings);
  const values = new Map(paths.map((path) => [path, new Set(valuesOf(sources, path))]));
  const verified =
    valuesOf(sources.filter((claims) => claims['email_verified'] === true), 'email');
  const grants = settings.grants.filter(({ claim, group }) => (claim === 'email'
    ? verified.includes(group) : values.get(claim ?? groupsClaim)?.has(group)));
  if (grants.length > 0) return { name: `oidc:${user}`, grants };
  const reasons = [...paths.map((path) => whyUnmatched(sources, path)), ...problems];
  return { name: `oidc:${user}`, grants, whyNoRole: reasons.join('; ') || 'oidc.grants is empty' };
}

/** Adds to a denial why the caller has no role. */
export const withWhyNoRole = (failure: FailureReport, { whyNoRole }: Principal): FailureReport =>
  (failure.code === 'api/forbidden' && whyNoRole !== undefined
    ? { ...failure, detail: `${failure.detail}; ${whyNoRole}` } : failure);

export const clientIdsOf = ({ clientId, device }: OidcSettings): string[] =>
  [clientId, device?.clientId].filter((id) => id !== undefined);

const hasAny = (claims: Claims, names: readonly string[]): boolean =>
  names.some((name) => claims[name] !== undefined);

/**
 * No standard marks an ID token. An access token is known by RFC 9068's type, by Keycloak's `typ`,
 * by scopes, or by Entra ID's `azpacr` for an application. Any other token counts as an ID token if
 * it is for one of the server's clients or has a claim of a sign-in.
 */
function isIdToken(settings: OidcSettings, headerType: string, claims: Claims): boolean {
  if (claims['typ'] === 'ID') return true;
  if (/^(application\/)?at\+jwt$/i.test(headerType) || claims['typ'] === 'Bearer') return false;
  if (hasAny(claims, ['scope', 'scp', 'azpacr'])) return false;
  return clientIdsOf(settings).some((id) => [claims['aud']].flat().includes(id))
    || hasAny(claims, ['nonce', 'at_hash', 'c_hash']);
}

const isLogoutToken = (claims: Claims): boolean =>
  typeof claimAt(claims, `events.${logoutEvent}`) === 'object';

/** Why a token of the provider is refused as a bearer token, or null. */
export function whyNoAccessToken(
  settings: OidcSettings, headerType: string | undefined, claims: Claims,
): string | null {
  if (isLogoutToken(claims)) return 'it is a logout token: send an access token';
  if (settings.acceptIdTokens !== false) return null;
  if (!isIdToken(settings, headerType ?? '', claims)) return null;
  return 'it is an ID token: send an access token, or see oidc.acceptIdTokens';
}

/** The provider's ids of a user and of a session. */
export interface ProviderSession {
  readonly sub: string;
  readonly sid?: string;
}

export interface Logout extends Partial<ProviderSession> {
  readonly issuedAtMs: number;
}

/** Checks a verified token as OpenID Connect Back-Channel Logout 1.0 asks. */
export function logoutOf(claims: Claims): Logout {
  const { sub, sid, iat, nonce } = claims;
  if (!isLogoutToken(claims)) throw new Error('it has no logout event');
  if (nonce !== undefined) throw new Error('it has a nonce');
  if (typeof sub !== 'string' && typeof sid !== 'string') throw new Error('it has no sub or sid');
  return {
    issuedAtMs: Number(iat) * 1_000,
    ...(typeof sub === 'string' && { sub }), ...(typeof sid === 'string' && { sid }),
  };
}

export function isEndedBy(logout: Logout, session: ProviderSession, startedAtMs: number): boolean {
  if (logout.sid !== undefined && session.sid !== undefined) return logout.sid === session.sid;
  // A token that is sent again must not end the user's later sessions.
  return logout.sub === session.sub && startedAtMs <= logout.issuedAtMs + clockToleranceMs;
}

/** Settings that are allowed although they are unsafe. */
export const warningsOf = (settings: OidcSettings): string[] => [
  ...(settings.acceptIdTokens === undefined
    ? ['ID tokens for oidc.audience work as bearer tokens: set oidc.acceptIdTokens to false, '
      + 'or to true if your programs send them'] : []),
  ...(settings.groupsClaim === 'email'
    ? ['oidc.groupsClaim "email" also matches addresses that the provider has not verified: '
      + 'write "claim": "email" in each grant instead'] : []),
];
