import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { vmName } from '../../../contracts/identity.ts';
import { healthCheck } from '../../../contracts/replication/plan.ts';
import type { Hypervisor } from '../../hypervisor/hypervisor.ts';
import { probeAddress, runHealthCheck } from './health-checks.ts';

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
  expect(await runHealthCheck(hypervisor as unknown as Hypervisor,
    { vm: vmName('web'), check, timeoutMs: passed ? 15_000 : 0 }, new AbortController().signal))
    .toMatchObject({ passed, detail });
});
