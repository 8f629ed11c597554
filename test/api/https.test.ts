/** The API server with its own TLS. */
import { copyFileSync, readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { pino } from 'pino';
import { expect, it, onTestFinished } from 'vitest';
import { ApiCaller, certificateToken } from '../../client/api/api-caller.ts';
import { issueCertificate } from '../../lib/pki/certificates.ts';
import { apiConfig } from '../../runners/api/config.ts';
import { serveApi } from '../../runners/api/server.ts';
import { localApi } from './local-api.ts';

it('serves https with a secure cookie, and follows a renewed certificate', async () => {
  const { dir, tls, backend, close } = await localApi();
  onTestFinished(close);
  const https = { certPath: join(dir, 'web.pem'), keyPath: join(dir, 'web-key.pem') };
  const install = async (name: string): Promise<void> => {
    const issued = await issueCertificate(
      { dir, identity: { role: 'host', name }, addresses: ['127.0.0.1'], nowMs: Date.now() });
    copyFileSync(issued.keyPath, https.keyPath);
    copyFileSync(issued.certPath, https.certPath);
  };
  await install('first');
  const server = await serveApi({ backend, log: pino({ level: 'silent' }), now: Date.now,
    config: apiConfig.parse({ operatorConfigPath: 'unused', stateDir: join(dir, 'tls'), listen: '127.0.0.1:0', https }) });
  onTestFinished(() => server.close());
  const url = `https://127.0.0.1:${server.port}`;
  const body = JSON.stringify({ token: await certificateToken(tls) });
  const signIn = async () => {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request(`${url}/v1/session`, { method: 'POST', ca: readFileSync(tls.caPath), agent: false }, resolve)
        .on('error', reject).end(body);
    });
    const { fingerprint } = (response.socket as TLSSocket).getPeerCertificate();
    return { cookie: response.resume().headers['set-cookie']?.[0], fingerprint };
  };

  const first = await signIn();
  expect(first.cookie).toMatch(/HttpOnly; Secure/);
  await expect(new ApiCaller({ api: { url }, tls }).call('GET /v1/session'))
    .rejects.toMatchObject({ code: 'api/unreachable', detail: expect.stringContaining('NODE_EXTRA_CA_CERTS') });
  await install('second');
  await expect.poll(async () => (await signIn()).fingerprint, { timeout: 15_000 }).not.toBe(first.fingerprint);
});
