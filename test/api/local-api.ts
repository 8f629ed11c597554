/** The API server in the test's process, with real certificates and a real ledger but no Temporal. */
import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pino } from 'pino';
import { certificateToken } from '../../client/api/api-caller.ts';
import type { Backend } from '../../client/backend.ts';
import type { OperatorConfig } from '../../client/operator-config.ts';
import { CodedError } from '../../contracts/failures.ts';
import { hostName, vmName } from '../../contracts/identity.ts';
import type { Identity } from '../../contracts/identity.ts';
import type { VmSpec } from '../../contracts/runner.ts';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { createRevocationList } from '../../lib/pki/revocation.ts';
import { apiConfig } from '../../runners/api/config.ts';
import { serveApi } from '../../runners/api/server.ts';
import { openLocalLedger } from '../../runners/testing/local-ledger.ts';
import { hostOf, spec } from '../cli/fake-world.ts';
import { sender } from './requests.ts';

const publicKeyPem = generateKeyPairSync('ed25519').publicKey
  .export({ type: 'spki', format: 'pem' }).toString();

export type LocalApi = Awaited<ReturnType<typeof localApi>>;

/** `settings` are keys of the server's configuration; `prepare` adds keys to the operator's. */
export async function localApi(settings: object = {}, prepare = async (_dir: string): Promise<object> => ({})) {
  const dir = mkdtempSync(join(tmpdir(), 'novacron-api-'));
  await createAuthority({ dir, nowMs: Date.now() });
  const revokedPath = await createRevocationList({ dir, nowMs: Date.now() });
  const issue = (identity: Identity) =>
    issueCertificate({ dir, identity, addresses: [], nowMs: Date.now() });
  const tls = await issue({ role: 'operator', name: 'ann' });
  const ledger = await openLocalLedger({ dir: null });
  for (const name of ['h1', 'h2']) {
    await ledger.as({ role: 'host', name })
      .propose([{ kind: 'join-host', facts: hostOf(name).facts, publicKeyPem }]);
  }
  const absent = (): Promise<never> =>
    Promise.reject(new CodedError('temporal/unreachable', 'not part of this test'));
  const temporal = { address: '127.0.0.1:1', namespace: 'default', tls: null, uiUrl: null };
  const operator = { temporal, tls, revokedPath, cloudDir: dir, payloadKeysPath: null, ...await prepare(dir) } as unknown as OperatorConfig;
  const backend = {
    config: async () => operator, ledger: async () => ledger.as({ role: 'operator', name: 'api' }),
    temporal: absent, site: absent,
    keeping: async () => ({ listProjects: async () => [...ledger.core.state.projects.values()] }),
  } as unknown as Backend;
  const config = apiConfig.parse({
    operatorConfigPath: 'unused', stateDir: join(dir, 'state'), listen: '127.0.0.1:0',
    requestsPerSecond: 10_000, ...settings,
  });
  const clock = { aheadMs: 0 };
  const warnings: string[] = [];
  const log = pino({ level: 'warn' }, { write: (line) => void warnings.push(line) });
  const server = await serveApi({ config, backend, log, now: () => Date.now() + clock.aheadMs });
  const url = `http://127.0.0.1:${server.port}`;
  const admin = sender(url, await certificateToken(tls));
  let count = 0;
  return {
    dir, url, admin, clock, issue, tls, server, ledger, backend, warnings, anonymous: sender(url, null),
    /** Creates a token and returns its secret. */
    token: async (fields: object): Promise<string> =>
      (await admin('POST /v1/tokens', { name: `t${count += 1}`, ...fields })).body.secret,
    addVm: async (name: string, more: Partial<VmSpec> = {}) => (await ledger
      .as({ role: 'control', name: 'control' }).propose([{
        kind: 'create', vm: vmName(name), host: hostName('h1'),
        spec: { ...spec, name: vmName(name), nics: [], ...more },
      }]))[0],
    close: async () => {
      await server.close();
      await ledger.close();
      rmSync(dir, { recursive: true });
    },
  };
}
