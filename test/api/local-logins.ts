/** An API server that can grant logins, and the CLI of a user on another machine. */
import { join } from 'node:path';
import type { World } from '../../cli/context.ts';
import { runCommandLine } from '../../cli/program.ts';
import { certificateToken } from '../../client/api/api-caller.ts';
import { loadOperatorConfig } from '../../client/operator-config.ts';
import { createPayloadKeys } from '../../lib/codec/payload-keys.ts';
import { serveAuthority } from '../../lib/pki/authority-endpoint.ts';
import { issueCertificate, readCertificate } from '../../lib/pki/certificates.ts';
import { apiIdentity } from '../../lib/pki/logins.ts';
import { localApi } from './local-api.ts';
import type { LocalApi } from './local-api.ts';
import { sender } from './requests.ts';

const cluster = {
  temporal: { address: '127.0.0.1:1', namespace: 'default' }, ledger: { address: '127.0.0.1', port: 1, others: [] } };

export async function apiWithLogins(settings: object = {}) {
  const endpoint = { address: '127.0.0.1', port: 0 };
  let authority: Awaited<ReturnType<typeof serveAuthority>>;
  const start = async (dir: string): Promise<void> => {
    authority = await serveAuthority({ dir, ...endpoint, now: Date.now, cluster });
    endpoint.port = authority.port;
  };
  const api = await localApi(settings, async (dir) => {
    await createPayloadKeys(join(dir, 'payload-keys.json'), Date.now());
    await start(dir);
    const tls = await issueCertificate({ dir, identity: apiIdentity, addresses: [], nowMs: Date.now() });
    return { tls, authority: endpoint, temporal: { uiUrl: 'https://vms.example.net:7444' } };
  });
  const published: string[] = [];
  const ledger = Object.assign(await api.backend.ledger(), { publishRevocations: async (list: string) => published.push(list) });
  Object.assign(api.backend, { ledger: async () => ledger });
  return {
    ...api, published, endpoint,
    stopAuthority: () => authority.close(), startAuthority: () => start(api.dir),
    close: async () => {
      await api.close();
      await authority.close();
    },
  };
}

/** Runs a command at a terminal. `onWait` stands for the user; waiting only advances the server's clock. */
export async function runCli(
  api: LocalApi, argv: string[], more: Partial<World> = {},
  onWait = async (_text: string, _count: number): Promise<unknown> => null,
) {
  let text = '';
  const waits: number[] = [];
  const sink = { write: (part: string) => { text += part; }, columns: null };
  const world = {
    stdout: sink, stderr: sink, environment: { HOME: join(api.dir, 'home') }, workingDirectory: api.dir,
    commandName: 'novacron', now: Date.now, isInputTerminal: true,
    openBackend: () => ({ config: async () => ({ tls: api.tls, api: { url: api.url } }), close: async () => undefined }),
    sleep: async (ms: number) => {
      api.clock.aheadMs += ms;
      await onWait(text, waits.push(ms));
    },
    ...more,
  } as unknown as World;
  const code = await runCommandLine({ argv, world });
  return { code, text, waits };
}

export const loginArguments = (api: LocalApi): string[] => ['login', api.url, '--dir', join(api.dir, 'no-host')];

/** The login that `runCli` has stored. */
export async function storedLogin(api: LocalApi) {
  const { tls } = loadOperatorConfig({ flag: null, environment: { HOME: join(api.dir, 'home') }, workingDirectory: api.dir });
  const { serial, notAfterMs } = await readCertificate(tls.certPath);
  return {
    notAfterMs, send: sender(api.url, await certificateToken(tls)),
    isRevoked: () => api.server.services.revoked.isRevoked(serial),
  };
}
