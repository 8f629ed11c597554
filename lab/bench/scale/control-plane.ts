/** Temporal, the ledger and a control worker as processes on loopback, configured as by `init`. */
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connectLedger, type LedgerConnection } from '../../../client/ledger/client.ts';
import type { TemporalTarget } from '../../../client/temporal/target.ts';
import type { Role } from '../../../contracts/identity.ts';
import {
  controlSettings, ledgerSettings, temporalSettings,
} from '../../../infra/cluster/process-configs.ts';
import { createPayloadKeys } from '../../../lib/codec/payload-keys.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { createAuthority, issueCertificate } from '../../../lib/pki/certificates.ts';
import { createRevocationList, openRevocationList } from '../../../lib/pki/revocation.ts';
import { freePort } from '../../../runners/free-port.ts';
import { logged, startNode } from '../../child-process.ts';
import { temporalPath } from '../../compose.ts';
import { unitEnvironment } from '../../unit-environment.ts';

const address = '127.0.0.1';
const endpoint = async () => ({ address, port: await freePort() });

type Process = 'temporal' | 'ledger' | 'control' | 'api';
export type ControlPlane = Awaited<ReturnType<typeof startControlPlane>>;

/** Its resident memory now, and the most that it has had. */
function memoryOf(pid: number | undefined) {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  const bytesOf = (field: string): number =>
    1_024 * Number(new RegExp(`${field}:\\s*(\\d+)`).exec(status)?.[1]);
  return { residentBytes: bytesOf('VmRSS'), peakBytes: bytesOf('VmHWM') };
}

/** Everything that it starts or writes goes with `stack`. */
export async function startControlPlane(stack: AsyncDisposableStack) {
  const dir = mkdtempSync(join(tmpdir(), 'novacron-scale-'));
  stack.defer(() => rmSync(dir, { recursive: true, force: true }));
  const [nowMs, payloadKeysPath, ledgerDir] = [Date.now(), join(dir, 'keys'), join(dir, 'ledger')];
  await createAuthority({ dir, nowMs });
  await createPayloadKeys(payloadKeysPath, nowMs);
  const revokedPath = await createRevocationList({ dir, nowMs });
  const revoked = openRevocationList({ path: revokedPath, caPath: join(dir, 'ca.pem') });
  const issue = async (role: Role, name: string = role) => {
    const { certPath, keyPath, caPath } =
      await issueCertificate({ dir, identity: { role, name }, addresses: [address], nowMs });
    return { certPath, keyPath, caPath };
  };
  const write = (name: string, config: object): string => {
    writeFileSync(join(dir, `${name}.json`), JSON.stringify({ version: 1, ...config }));
    return join(dir, `${name}.json`);
  };
  const pids = new Map<Process, number | undefined>();
  const start = async (name: Process, [script = '', ...words]: string[], config: object) => {
    const child = startNode([scriptPath(script), ...words, '--config', write(name, config)], null,
      name === 'temporal' ? {} : unitEnvironment(name));
    const exited = once(child, 'exit');
    stack.defer(async () => { child.kill('SIGTERM'); await exited; });
    pids.set(name, child.pid);
    await logged(child, 'ready');
  };

  const [listen, front] = [await endpoint(), await endpoint()];
  const temporalFor = (tls: Awaited<ReturnType<typeof issue>>): TemporalTarget => ({
    address: `${address}:${front.port}`, namespace: 'default', tls: { ...tls, serverName: null } });
  const [control, operator] = [await issue('control'), await issue('operator')];
  const keys = { ledger: { ...listen, others: [] }, revokedPath, payloadKeysPath };
  mkdirSync(ledgerDir);
  await start('ledger', ['runners/ledger/main.ts', 'serve'], ledgerSettings({
    stateDir: ledgerDir, revokedPath, listen, tls: await issue('ledger'), metrics: await endpoint(),
  }));
  await start('temporal', ['infra/temporal/dev-server.ts'], temporalSettings({
    temporalPath: temporalPath(), databasePath: join(dir, 'temporal.db'), namespace: 'default',
    port: await freePort(), uiPort: await freePort(),
    front: { listen: front, tls: await issue('temporal'), revokedPath },
  }));
  await start('control', ['runners/control/main.ts'], controlSettings({
    ...keys, tls: control, temporal: temporalFor(control), stateDir: dir, metrics: await endpoint(),
  }));

  const connect = (tls: LedgerConnection['tls']) => stack.adopt(
    connectLedger({ ...listen, tls, revoked, requestTimeoutMs: 30_000 }), (one) => one.close());
  const operatorConfig = {
    ...keys, tls: operator, hosts: {}, certificatesDir: dir,
    temporal: { ...temporalFor(operator), uiUrl: null },
  };
  const startApi = async (): Promise<void> => {
    const at = `${address}:${await freePort()}`;
    await start('api', ['runners/api/main.ts'], { stateDir: 'api', listen: at,
      operatorConfigPath: write('operator', { ...operatorConfig, api: { url: `http://${at}` } }) });
  };
  return {
    dir, startApi, issue, connect, temporalFor, payloadKeysPath, ledgerDir,
    control: connect(control), operator: connect(operator),
    operatorConfigPath: write('operator', operatorConfig),
    memoryOf: (name: Process) => memoryOf(pids.get(name)),
  };
}
