/** A lab's API server with a second listener as `init` sets it up: https under the cluster's own authority. */
import { readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { OperatorConfig } from '../../client/operator-config.ts';
import { startApi } from '../../lab/api.ts';
import { issueCertificate } from '../../lib/pki/certificates.ts';
import { freePort } from '../../runners/free-port.ts';
import { sender } from '../api/requests.ts';
import type { MoveStage } from './move-stage.ts';

export type HttpsApi = Awaited<ReturnType<typeof startHttpsApi>>;

/** `send` acts as an admin. `perform` also waits for the operation, which must succeed. */
export async function startHttpsApi({ lab, services }: MoveStage) {
  const { caPath } = (JSON.parse(readFileSync(services.operatorConfigPath, 'utf8')) as OperatorConfig).tls;
  const { certPath, keyPath } = await issueCertificate(
    { dir: dirname(caPath), identity: { role: 'host', name: 'web' }, addresses: ['127.0.0.1'], nowMs: Date.now() });
  const listen = `127.0.0.1:${await freePort()}`;
  const { url, token } = await startApi(lab, services, { settings: { web: { listen, https: { certPath, keyPath } } } });
  const send = sender(url, token);
  async function perform(...request: Parameters<typeof send>): Promise<void> {
    const answer = await send(...request);
    let { body } = answer;
    expect(answer.status, JSON.stringify(body)).toBeLessThan(300);
    if (answer.status !== 202) return;
    while (body.state === 'running') ({ body } = await sleep(500).then(() => send(`GET /v1/operations/${body.id}`)));
    expect(body).toMatchObject({ state: 'succeeded' });
  }
  return { url: `https://${listen}`, caPath, send, perform };
}
