/**
 * A Temporal that wants an API key and grants no admin rights: the development server behind a
 * proxy. Preparation, control worker and CLI are the real programs.
 */
import { execFile, spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TestWorkflowEnvironment } from '@temporalio/testing';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { hostName } from '../../contracts/identity.ts';
import { sweepScheduleId } from '../../infra/temporal/namespace.ts';
import { scriptPath } from '../../lib/installation.ts';
import { freePort } from '../../runners/free-port.ts';
import { serveRestrictedTemporal } from '../support/restricted-temporal.ts';
import { FakeDatacentre } from '../workflows/support/fake-datacentre.ts';
import { servedCluster } from '../workflows/support/served-cluster.ts';
import type { ServedCluster } from '../workflows/support/served-cluster.ts';
import { findOnPath, hostWorker, quiet, Running } from '../workflows/support/workbench.ts';

const temporalPath = findOnPath('temporal');
if (temporalPath === null) console.warn('skipped: these tests need temporal on PATH');
const apiKey = 'key-of-this-test';
const serverName = 'temporal.example.net';
const soon = { timeout: 60_000, interval: 250 };

describe.skipIf(temporalPath === null)('Temporal without admin rights', () => {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-restricted-'));
  const workers = new Running();
  let env: TestWorkflowEnvironment;
  let centre: FakeDatacentre;
  let cluster: ServedCluster;
  let startProxy: () => Promise<() => Promise<void>>;
  let stopProxy: () => Promise<void>;
  let temporal: object;
  let control: ChildProcess | undefined;
  let controlLog = '';
  let metricsPort: number;
  let adminCommand = '';

  /** The test's authority stands in for the public roots, of Node and of the SDK's Rust core. */
  const environment = () => ({
    ...process.env, NODE_EXTRA_CA_CERTS: cluster.caPath, SSL_CERT_FILE: cluster.caPath,
    GRPC_DEFAULT_SSL_ROOTS_FILE_PATH: undefined, TEMPORAL_ADDRESS: env.address,
  });
  const run = (program: string, ...args: string[]) =>
    new Promise<{ code: number; text: string }>((resolve) => {
      execFile(program, args, { env: environment() }, (error, out, err) =>
        resolve({ code: Number(error?.code ?? 0), text: out + err }));
    });
  const script = (path: string, changes: object, ...args: string[]) => run(process.execPath,
    scriptPath(path), '--config', cluster.operatorConfig({ ...temporal, ...changes }), ...args);
  const prepare = (changes = {}) => script('infra/temporal/prepare.ts', changes);
  const migrate = (changes = {}) =>
    script('cli/main.ts', changes, 'migrate', 'db', '--to', 'h2', '--watch');
  const failed = (code: number, text: RegExp) =>
    ({ code, text: expect.stringMatching(text) as string });
  const failingChecks = async (): Promise<string[]> => {
    const response = await fetch(`http://127.0.0.1:${metricsPort}/healthz`);
    const { checks } = await response.json() as { checks: Record<string, string> };
    const failing = Object.keys(checks).filter((name) => checks[name] !== 'ok');
    expect(response.status).toBe(failing.length === 0 ? 200 : 503);
    return failing;
  };

  beforeAll(async () => {
    quiet();
    env = await TestWorkflowEnvironment.createLocal(
      { server: { executable: { type: 'existing-path', path: temporalPath ?? '' } } });
    centre = await FakeDatacentre.open(['h1', 'h2']);
    await centre.runningVm('db', hostName('h1'));
    cluster = await servedCluster(folder, centre);
    const [port, tls] = [await freePort(), await cluster.issue('temporal', [serverName])];
    metricsPort = await freePort();
    startProxy = () => serveRestrictedTemporal({ port, behind: env.address, apiKey, tls });
    stopProxy = await startProxy();
    writeFileSync(join(folder, 'api-key'), `${apiKey}\n`);
    temporal = {
      address: `127.0.0.1:${port}`, namespace: 'default', tls: { serverName },
      apiKeyPath: join(folder, 'api-key'),
    };
    for (const host of centre.hosts) workers.add(await hostWorker({ env, centre }, host));
  });
  afterAll(async () => {
    if (control?.kill() === true) await once(control, 'exit');
    await workers.stop();
    await Promise.all([stopProxy(), cluster.stopLedger(), centre.close()]);
    await env.teardown();
    rmSync(folder, { recursive: true });
  });

  it('names a wrong server name, a wrong key and a missing namespace', async () => {
    expect(await migrate({ tls: { serverName: 'other.example.net' } }))
      .toEqual(failed(6, /other.example.net.* is not in the cert's altnames/));
    const apiKeyPath = join(folder, 'wrong-key');
    writeFileSync(apiKeyPath, 'another');
    expect(await prepare({ apiKeyPath })).toEqual(failed(1, /temporal\/refused.*invalid API key/));
    expect(await migrate({ apiKeyPath })).toEqual(failed(7, /temporal\/refused/));
    expect(await prepare({ namespace: 'other' }))
      .toEqual(failed(1, /temporal operator namespace create --namespace other/));
    expect(await migrate({ namespace: 'other' })).toEqual(failed(2, /temporal\/unprepared/));
  });

  it('prepares what it may, and prints what an administrator must do', async () => {
    const prepared = await prepare();
    expect(prepared).toEqual(failed(1, /temporal\/unprepared.*tcld namespace search-attributes/));
    adminCommand = /`(temporal operator [^`]+)`/.exec(prepared.text)?.[1] ?? '';
    expect(await env.client.schedule.getHandle(sweepScheduleId).describe())
      .toMatchObject({ state: { paused: false } });
  });

  it('reports missing search attributes instead of waiting for them', async () => {
    const config = cluster.controlConfig(
      { temporal, metrics: { address: '127.0.0.1', port: metricsPort } });
    control = spawn(process.execPath, [scriptPath('runners/control/main.ts'), '--config', config],
      { env: environment() });
    for (const stream of [control.stdout, control.stderr]) {
      stream?.on('data', (chunk: Buffer) => { controlLog += chunk.toString(); });
    }
    await expect.poll(() => controlLog, soon).toContain('"msg":"ready"');
    expect(controlLog).toContain(adminCommand);
    expect(await failingChecks()).toEqual(['searchAttributes']);
    expect(await migrate()).toEqual(failed(2, /temporal\/unprepared.*Novacron/s));
    expect(await script('cli/main.ts', {}, 'schedule', 'create', 'evacuate', 'h1', '--every', '1d'))
      .toEqual(failed(2, /temporal operator search-attribute create/));
  });

  it('migrates once the administrator has run that command', async () => {
    expect(await run('sh', '-c', adminCommand)).toMatchObject({ code: 0 });
    await expect.poll(failingChecks, soon).toEqual([]);
    expect(await prepare()).toMatchObject({ code: 0, text: expect.stringContaining('"prepared"') as string });
    expect(await migrate()).toMatchObject({ code: 0, text: expect.stringContaining('db runs on h2') as string });
  });

  it('is unhealthy without Temporal or the ledger, and recovers', async () => {
    await stopProxy();
    expect(await failingChecks()).toEqual(['temporal']);
    stopProxy = await startProxy();
    await expect.poll(failingChecks, soon).toEqual([]);
    await cluster.stopLedger();
    expect(await failingChecks()).toEqual(['ledger']);
    await cluster.startLedger();
    await expect.poll(failingChecks, soon).toEqual([]);
    expect(controlLog).not.toContain(apiKey);
  });
});
