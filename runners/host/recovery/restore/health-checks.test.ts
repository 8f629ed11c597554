import { hash } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { pino } from 'pino';
import { expect, it, onTestFinished } from 'vitest';
import { functionDefinition } from '../../../../contracts/functions/function.ts';
import { vmName } from '../../../../contracts/identity.ts';
import { healthCheck } from '../../../../contracts/recovery/plan.ts';
import { HostFunctions } from '../../functions/host-functions.ts';
import { probeAddress, runHealthCheck } from './health-checks.ts';

type Host = Parameters<typeof runHealthCheck>[0];

it.each([
  [{ address: '192.0.2.10/24' }, [], '192.0.2.254'],
  [{ address: '192.0.2.254/24' }, ['192.0.2.254', '192.0.2.253'], '192.0.2.252'],
  [{ address: '198.51.100.9/30' }, ['198.51.100.10'], '198.51.100.9'],
  [{ address: '192.0.2.10/32', gateway: '192.0.2.1' }, [], '192.0.2.1'],
  [{ address: '192.0.2.10/24', gateway: '192.0.2.1' }, ['192.0.2.1'], '192.0.2.254'],
  [{ address: '192.0.2.10/32' }, [], null],
])('probes %j, with %j taken, from %s', (nic, taken, expected) => {
  expect(probeAddress(nic, taken)).toBe(expected);
});

it.each([
  [{ path: '/healthz', contains: 'ok' }, true, 'status 200, with the expected text'],
  [{ path: '/healthz', contains: 'fine' }, false, 'status 200, without the expected text'],
  [{ path: '/other' }, false, 'status 404'],
  [{ path: '/other', status: 404 }, true, 'status 404'],
])('checks HTTP %j', async (http, passed, detail) => {
  const server = createServer(({ url }, response) => {
    response.writeHead(url === '/healthz' ? 200 : 404).end('all ok');
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const check = healthCheck.parse({ http: { ...http, port: (server.address() as AddressInfo).port } });
  const hypervisor = { spec: async () => ({ nics: [{ address: '127.0.0.1/8', segment: 'office' }] }) };
  expect(await runHealthCheck({ hypervisor } as unknown as Host,
    { vm: vmName('web'), check, timeoutMs: passed ? 15_000 : 0 }, new AbortController().signal))
    .toMatchObject({ passed, detail });
});

it('passes a function check only for a deployed function that exits with 0', async () => {
  const stateDir = mkdtempSync(join(tmpdir(), 'functions-'));
  const functions = new HostFunctions({ stateDir, functionDirectories: [] }, pino({ level: 'silent' }),
    async () => ({ runningVms: [], isConnected: true }));
  onTestFinished(() => {
    functions.close();
    rmSync(stateDir, { recursive: true });
  });
  await functions.start();
  const { stageFunctionPart, installFunction, invokeFunction } = functions.operations;
  for (const [name, body] of [['well', ''], ['ill', 'unreachable']] as const) {
    const module = `(module (memory (export "memory") 1) (func (export "_start") ${body}))`;
    await stageFunctionPart({ name, index: 0, base64: gzipSync(module).toString('base64') });
    await installFunction({ definition: functionDefinition.parse({ name }), sha256: hash('sha256', module), partCount: 1 });
  }
  const hypervisor = { spec: async () => ({ nics: [] }), consoleTail: async () => '' };
  const check = (name: string) => runHealthCheck({ hypervisor, invokeFunction } as unknown as Host,
    { vm: vmName('web'), check: { function: name }, timeoutMs: 0 }, new AbortController().signal);
  expect(await Promise.all(['well', 'ill', 'absent'].map(check))).toMatchObject([
    { passed: true }, { passed: false, detail: expect.stringContaining('unreachable') },
    { passed: false, detail: 'it is not deployed on this host' }]);
});
