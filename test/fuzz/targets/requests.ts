/** The parts of an HTTP request that our handlers take apart themselves. */
import assert from 'node:assert/strict';
import { mkdirSync, statSync } from 'node:fs';
import { connect } from 'node:net';
import { unescape } from 'node:querystring';
import { text as textOf } from 'node:stream/consumers';
import type { SidePeers } from '../../../runners/host/migration/peer-link.ts';
import { fileWith, scratchPath, serve, serveHttp, textParsers, type Targets } from '../target.ts';

/** Node reads a header as Latin-1, and refuses control characters. */
const requestWith = (cookie: string, path = '/v1/vms') => new Request(`http://127.0.0.1${path}`,
  { headers: { cookie: Buffer.from(cookie).toString('latin1').replace(/[^\t -\xff]/g, '') } });

/** Ends a sign-in at a provider on loopback, which accepts any code. */
async function signInFinisher() {
  const { Context } = await import('hono');
  const { Oidc } = await import('../../../runners/api/identity/oidc.ts');
  const issuer: string = await serveHttp((response) => {
    const claims = { iss: issuer, aud: 'a', sub: 'ann', nonce: 'NONCE', iat: 1, exp: 2 ** 33 };
    const token = [{ alg: 'RS256' }, claims, {}]
      .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
    response.setHeader('content-type', 'application/json').end(JSON.stringify({
      issuer, jwks_uri: issuer, token_endpoint: issuer,
      access_token: 'a', token_type: 'bearer', id_token: token,
    }));
  });
  const oidc = new Oidc({ issuer, audience: 'a', userClaim: 'sub', grants: [] } as never, null);
  return async (cookie: string): Promise<void> => {
    const request = requestWith(cookie, '/v1/oidc/callback?code=a&state=STATE');
    await oidc.finish(new Context(request));
    const sent = unescape(request.headers.get('cookie') ?? '');
    assert(sent.includes('STATE') && sent.includes('NONCE'), 'another browser is signed in');
  };
}

/** Asks for a page of a UI on loopback, which answers with the cookies that it gets. */
async function temporalUiReader() {
  const { createTemporalUiApp } = await import('../../../runners/api/temporal-ui.ts');
  const upstream = await serveHttp((response) => response.end(response.req.headers.cookie));
  const app = await createTemporalUiApp({ upstream, publicUrl: null, services: {
    backend: { config: async () => ({ payloadKeysPath: null }) }, policy: () => null,
    identities: { ofRequest: async () => ({ name: 'ann' }) }, log: console,
    limits: { proxies: { addressOf: () => '127.0.0.1' }, admitAtAnyRate() {} },
  } } as never);
  return async (cookie: string): Promise<boolean> => {
    // Even once it is encoded, it must fit the 16 KiB that Node allows a head.
    const forwarded = await (await app.fetch(requestWith(cookie.slice(0, 800), '/'))).text();
    assert.match(forwarded, /^(_csrf=[^\s;,]*)?$/);
    return forwarded !== '';
  };
}

export const requestTargets: Targets = {
  'request-texts': async () => {
    const { Context } = await import('hono');
    const { ROOT_CONTEXT } = await import('@opentelemetry/api');
    const { Identities } = await import('../../../runners/api/identity/identities.ts');
    const { findRun, idOfRun } = await import('../../../runners/api/workflow-runs.ts');
    const { parentOf } = await import('../../../runners/metrics/otlp-tracing.ts');
    const workflow = { getHandle: () => ({ describe: async () => ({ status: { name: 'RUNNING' } }) }) };
    const identities = new Identities({
      config: { oidc: null }, now: () => 0, audit: { append() {} }, logins: { userOf: () => 'ann' },
      state: { refresh() {}, requireTrusted() {}, signOuts: { records: new Map() } },
    } as never);
    const withCookie = (text: string) => new Context(requestWith(text));
    const signIn = withCookie('');
    signIn.set('caller', {} as never);
    await identities.signIn(signIn, async () => ({ name: 'ann' }) as never);
    const [, secret] = signIn.res.headers.get('set-cookie')!.split(/[=;]/);
    return textParsers({
      operation: [(id) => findRun({ temporal: async () => ({ workflow }) } as never, id),
        idOfRun({ workflowId: 'migrate/db/r1', runId: '0b7e3c1a-52f4-4d0e-9a47-6f1d2c8e5b30' })],
      cookie: [async (text) => {
        await identities.ofRequest(withCookie(text.replace('SECRET', secret!)));
        assert(text.includes('SECRET'), 'a session is found without its secret');
      }, 'a="b%20c"; novacron_session=SECRET; _csrf=d'],
      signIn: [await signInFinisher(), 'a="b%20c"; novacron_sign_in=STATE.verifier.NONCE'],
      temporalUi: [await temporalUiReader(), 'novacron_session=a; _csrf="b%3B%20c%C3%A4"; d=e'],
      traceparent: [(text) => parentOf(text) !== ROOT_CONTEXT, `00-${'a1'.repeat(16)}-${'b2'.repeat(8)}-01`],
    });
  },
  'transfer-urls': async () => {
    const { backupCopyServer } = await import('../../../runners/host/backup-copies.ts');
    const { etagOf } = await import('../../../runners/host/file-transfer.ts');
    const { imageServer } = await import('../../../runners/host/images/image-transfer.ts');
    const { bootFileServer } = await import('../../../runners/host/incoming/boot-file-transfer.ts');
    const images = scratchPath('images');
    mkdirSync(images);
    const [kernel] = [fileWith('a', 'images/a'), fileWith('private', 'images/b')];
    const entry = { vm: 'db', owner: 'h2', target: 'h2', phase: 'preparing', pending: { imageHost: 'h1' },
      spec: { disks: [], boot: { kind: 'kernel', kernel, initrd: null } } };
    const host = {
      config: { name: 'h1', stateDir: scratchPath(''), imageDirectories: [images] }, imageOffers: new Set(),
      ledger: { readVm: async (vm: string) => (vm === 'db' ? entry : null) }, hypervisor: { paths: () => ({ kernel }) },
    } as never;
    const asking = async (method: string, server: SidePeers) => {
      const path = await serve(server.protocol, (socket) => server.take(socket as never, 'h2' as never));
      return async (text: string) => {
        // White space would end the URL, and Node refuses a head of more than 16 KiB.
        const url = text.replace(/\s/g, '').replace('/IMAGES', images).replace('ETAG', etagOf(statSync(kernel))).slice(0, 5_000);
        const socket = connect(path);
        socket.write(`${method} ${url} HTTP/1.0\r\n\r\n`);
        const answer = await textOf(socket);
        assert.doesNotMatch(answer, /^HTTP\S+ 503|^image-bytes: 7|^\{"code":"internal"/m);
        return answer.startsWith('HTTP/1.1 200');
      };
    };
    return textParsers({
      image: [await asking('GET', imageServer(host)), '/db/0/IMAGES/a', '/-/ETAG/IMAGES/a'],
      boot: [await asking('GET', bootFileServer(host)), '/db/kernel'],
      backup: [await asking('DELETE', backupCopyServer(host)), '/backups/novacron-20270105T030000.412Z-0123abcd.backup'],
    });
  },
};
