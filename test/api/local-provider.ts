/** oidc-provider on loopback, shaped like another provider, and an API server that trusts it. */
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SignJWT } from 'jose';
import Provider from 'oidc-provider';
import { onTestFinished } from 'vitest';
import { apiWithLogins, loginArguments, runCli } from './local-logins.ts';
import { sender } from './requests.ts';

const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2_048 });
const secret = 'a-secret_with.signs~';

const manual = readFileSync(new URL('../../docs/operations/single-sign-on.md', import.meta.url), 'utf8');
export const configOf = (heading: string): Record<string, any> =>
  JSON.parse(`{${new RegExp(`## ${heading}\n[^]*?\`\`\`json\n([^\`]+)`).exec(manual)![1]}}`).oidc;

export interface Reply {
  readonly status: number;
  readonly body: Record<string, any>;
}

export interface Shape {
  /** Changes the replies of the device and token endpoints. */
  readonly reword?: (reply: Reply) => Reply;
  /** The user's claims, by the scope that releases them. */
  readonly scopes?: Record<string, Record<string, unknown>>;
  /** Otherwise only the userinfo endpoint has them. */
  readonly isInIdToken?: true;
  /** Makes the browser's access token a JWT with these claims, which userinfo then refuses. */
  readonly accessToken?: Record<string, unknown>;
  /** Appended to the query of the callback. */
  readonly callback?: string;
  /** Takes Basic credentials literally, without percent-decoding. */
  readonly isBasicLiteral?: true;
}

/** Follows redirects and keeps cookies. */
export function browser(callback = '') {
  const jar = new Map<string, string>();
  const visit = async (url: string, form?: Record<string, string>): Promise<Response> => {
    const response = await fetch(url.includes('/v1/oidc/callback?') ? url + callback : url, {
      redirect: 'manual', headers: { cookie: [...jar.values()].join('; ') },
      ...(form && { method: 'POST', body: new URLSearchParams(form) }),
    });
    for (const line of response.headers.getSetCookie()) jar.set(line.split('=')[0]!, line.split(';')[0]!);
    const next = response.headers.get('location');
    return next === null ? response : visit(new URL(next, url).href);
  };
  return visit;
}

const xsrfOf = async (page: Response): Promise<string> => /name="xsrf" value="([^"]+)"/.exec(await page.text())![1]!;

/** Enters a device's code, and then signs in and consents as far as the provider asks. */
async function decide(url: string, code: string, isDenied = false, visit = browser()): Promise<void> {
  const address = url.split('?')[0]!;
  const xsrf = await xsrfOf(await visit(address));
  let page = await visit(address, { xsrf, user_code: code, [isDenied ? 'abort' : 'confirm']: 'yes' });
  while (page.url.includes('/interaction/')) {
    const prompt = /name="prompt" value="(\w+)"/.exec(await page.text())![1]!;
    page = await visit(page.url, { prompt, login: 'u1', password: 'any' });
  }
}

/** `oidc` is the server's configuration; its issuer and its secret's path are replaced. */
export async function localProvider(oidc: Record<string, any>, shape: Shape = {}) {
  const server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const dir = mkdtempSync(join(tmpdir(), 'novacron-provider-'));
  writeFileSync(join(dir, 'secret'), `${secret}\n`);
  const withSecret = (client?: Record<string, any>) =>
    (client?.['clientSecretPath'] ? { ...client, clientSecretPath: join(dir, 'secret') } : client);
  const api = await apiWithLogins({ oidc: { ...withSecret(oidc), issuer, device: withSecret(oidc['device']) } });
  onTestFinished(async () => {
    server.close().closeAllConnections();
    await api.close();
    rmSync(dir, { recursive: true });
  });
  const scopes = Object.entries(shape.scopes ?? {});
  const registration = (client: Record<string, any>, grantTypes: string[]) => ({
    client_id: client['clientId'], redirect_uris: [`${api.url}/v1/oidc/callback`], grant_types: grantTypes,
    backchannel_logout_uri: `${api.url}/v1/oidc/logout`, backchannel_logout_session_required: true,
    ...(client['clientSecretPath'] ? { client_secret: secret } : { token_endpoint_auth_method: 'none' as const }),
  });
  const deviceClients = oidc['device'] === undefined ? []
    : [{ ...registration(oidc['device'], ['urn:ietf:params:oauth:grant-type:device_code']), response_types: [] }];
  const provider = new Provider(issuer, {
    jwks: { keys: [privateKey.export({ format: 'jwk' })] },
    clients: [registration(oidc, ['authorization_code']), ...deviceClients],
    // By default it posts to no loopback address. Its only request is the logout, to this test's server.
    fetch: (_, { dispatcher: __, ...options }: any) => fetch(`${api.url}/v1/oidc/logout`, options),
    ttl: Object.fromEntries(['Interaction', 'Session', 'Grant', 'AccessToken', 'IdToken', 'DeviceCode'].map((kind) => [kind, 600])),
    claims: Object.fromEntries(scopes.map(([scope, claims]) => [scope, ['sub', ...Object.keys(claims)]])),
    conformIdTokenClaims: !shape.isInIdToken,
    findAccount: (_, sub) =>
      ({ accountId: sub, claims: () => Object.assign({ sub }, ...scopes.map(([, claims]) => claims)) }),
    extraTokenClaims: () => shape.accessToken,
    features: { deviceFlow: { enabled: true }, backchannelLogout: { enabled: true }, resourceIndicators: {
      enabled: shape.accessToken !== undefined, defaultResource: () => 'urn:account', useGrantedResource: () => true,
      getResourceServerInfo: () => ({ scope: 'openid', accessTokenFormat: 'jwt' }),
    } },
  });
  provider.use(async (context, next) => {
    await next();
    if (!['/device/auth', '/token'].includes(context.path)) return;
    Object.assign(context, shape.reword?.({ status: context.status, body: context.body as Reply['body'] }));
  });
  const handle = provider.callback();
  server.on('request', (request, response) => {
    const [, basic = ''] = /^Basic (.*)/.exec(request.headers.authorization ?? '') ?? [];
    if (!shape.isBasicLiteral || !atob(basic).includes('%')) void handle(request, response);
    else response.writeHead(401, { 'content-type': 'application/json' }).end('{"error":"invalid_client"}');
  });
  const sign = (claims: object): Promise<string> => {
    const iat = Math.floor((Date.now() + api.clock.aheadMs) / 1_000);
    return new SignJWT({ iss: issuer, sub: 'u1', iat, exp: iat + 600, ...claims })
      .setProtectedHeader({ alg: 'RS256', typ: 'JWT' }).sign(privateKey);
  };
  return {
    api, sign, decide,
    /** Runs `novacron login`, and decides on its code during one of its waits. */
    logIn: ({ atWait = 1, isDenied = false, flags = [] as string[], visit = browser() } = {}) =>
      runCli(api, [...loginArguments(api), ...flags], {}, async (text, count) => {
        const [, url, code] = /Open (\S+) .* the code (\S+)/.exec(text)!;
        if (count === atWait) await decide(url!, code!, isDenied, visit);
      }),
    signOut: async (visit: ReturnType<typeof browser>) => visit(`${issuer}/session/end/confirm`,
      { xsrf: await xsrfOf(await visit(`${issuer}/session/end`)), logout: 'yes' }),
    /** Returns the session, or the callback's refusal. */
    signIn: async ({ isCancelled = false, visit = browser(shape.callback) } = {}): Promise<any> => {
      const login = await visit(`${api.url}/v1/oidc/start`);
      const end = isCancelled ? await visit(`${login.url}/abort`) : await visit(
        (await visit(login.url, { prompt: 'login', login: 'u1', password: 'any' })).url, { prompt: 'consent' });
      return (end.url.includes('/callback') ? end : await visit(`${api.url}/v1/session`)).json();
    },
    /** Sends a token of the provider with these claims. */
    bearing: async (claims: object, route = 'GET /v1/session') => (await sender(api.url, await sign(claims))(route)).body,
  };
}
