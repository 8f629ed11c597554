/** Clients lose a control machine that falls silent. Each case has loopback addresses of its own. */
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer as createHttp2Server } from 'node:http2';
import { createServer as createHttpsServer } from 'node:https';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { dirname, join } from 'node:path';
import proto from '@temporalio/proto';
import { afterAll, expect, it, vi } from 'vitest';
import { ApiCaller } from '../../client/api/api-caller.ts';
import { connectLedger, openLedger } from '../../client/ledger/client.ts';
import { writeRecord } from '../../client/ledger/records.ts';
import { connectTemporal, frontsOf, pingTemporal } from '../../client/temporal/connection.ts';
import { tunnelTo } from '../../client/temporal/front-tunnel.ts';
import { hostTaskQueue, type Identity } from '../../contracts/identity.ts';
import { controlMachinesRecord, type ControlMachines } from '../../contracts/ledger/control-machines.ts';
import { ListFollower } from '../../infra/cluster/control/list-follower.ts';
import { forgetMachineList, storeMachineList } from '../../infra/cluster/control/machine-list.ts';
import { layoutOf, ports } from '../../infra/cluster/machine.ts';
import { serveTlsFront, taskTokenKeyFile } from '../../infra/temporal/tls-front.ts';
import { placesOf, readMachineList, writeMachineList } from '../../lib/control-plane/machine-list.ts';
import { renewCertificate } from '../../lib/pki/authority-client.ts';
import { serveAuthority } from '../../lib/pki/authority-endpoint.ts';
import { issueCertificate } from '../../lib/pki/certificates.ts';
import { serveLedger } from '../../runners/ledger/server.ts';
import { WorkerConnection } from '../../runners/worker-connection.ts';
import { asHost, hostA, servedLedger, silent } from '../support/ledger-fixtures.ts';

const operator: Identity = { role: 'operator', name: 'ann' };
const served = await servedLedger([operator, asHost(hostA)]);
const [{ revoked }, dir, loopback] = [served, join(served.dir, 'ca'), { address: '127.0.0.1', port: 0 }];
const closers: (() => unknown)[] = [() => served.close()];
afterAll(async () => {
  for (const close of closers.toReversed()) await close();
});

function kept<T extends { close(): unknown }>(one: T): T {
  closers.push(() => one.close());
  return one;
}

const network = `127.${randomInt(1, 255)}.${randomInt(256)}`;
let count = 0;
const newAddress = (): string => `${network}.${count += 1}`;
const listOf = (addresses: readonly string[], lastId = addresses.length): ControlMachines =>
  ({ version: 1, lastId, machines: addresses.map((address, at) => ({ id: at + 1, name: `c${at + 1}`, address })) });

async function issue(identity: Identity, addresses: string[] = []) {
  const outDir = join(served.dir, `etc-${count += 1}`, 'tls');
  mkdirSync(outDir, { recursive: true });
  cpSync(join(dir, 'ca.pem'), join(outDir, 'ca.pem'));
  const { certPath, keyPath } = await issueCertificate({ dir, outDir, identity, addresses, nowMs: Date.now() });
  return { certPath, keyPath, caPath: join(outDir, 'ca.pem') };
}

async function listen(server: Server, { address, port } = loopback): Promise<number> {
  await once(kept(server).listen(port, address), 'listening');
  return (server.address() as AddressInfo).port;
}

/** Relays an address to a server. After the returned function is called, it neither sends nor closes. */
async function machine(address: string, port: number, behind: number): Promise<() => void> {
  const sockets: Socket[] = [];
  let isLost = false;
  await listen(createServer({ allowHalfOpen: true }, (outer) => {
    sockets.push(outer.on('error', () => undefined));
    if (isLost) return;
    const inner = connect(behind, '127.0.0.1').on('error', () => isLost || outer.destroy());
    sockets.push(inner);
    outer.pipe(inner).pipe(outer);
  }), { address, port });
  closers.push(() => sockets.map((one) => one.destroy()));
  return () => {
    isLost = true;
    for (const one of sockets) one.unpipe();
  };
}

it('redirects only addresses of this cluster, and never to a removed machine', async () => {
  const folder = join(served.dir, 'list');
  const found = (address: string) => placesOf(folder, { address, port: 1 })?.map((one) => one.address);
  expect(found('a')).toBeUndefined();
  await writeMachineList(folder, listOf(['a', 'b', 'c']), ['nat']);
  await writeMachineList(folder, listOf(['b', 'c'], 3), ['a']);
  expect(['a', 'c', 'nat', 'other'].map(found)).toEqual([['b', 'c'], ['c', 'b'], ['nat', 'b', 'c'], undefined]);
});

it("follows the ledger's list, or else the authority's, and not backwards on a control machine", async () => {
  const [tls, listDir, address] = [await issue(asHost(hostA)), join(served.dir, 'authority-etc'), newAddress()];
  const layout = { ...layoutOf(null), etc: dirname(dirname(tls.caPath)) };
  const copies = () => [layout.etc, dirname(tls.caPath)].map((one) => readMachineList(one)?.lastId);
  writeFileSync(join(layout.etc, 'host.json'),
    JSON.stringify({ name: 'c1', tls, revokedPath: join(dir, 'revoked.json'), ledger: { address, port: ports.ledger } }));
  await writeMachineList(listDir, listOf([address]));
  const { port } = kept(await serveAuthority({ dir, listDir, ...loopback, now: Date.now }));
  const follower = kept(new ListFollower(layout.etc, { ...loopback, port }));
  await follower.update();
  expect(copies()).toEqual([1, 1]);
  await machine(address, ports.ledger, served.server.port);
  const write = async (as: Identity) => writeRecord(kept(await openLedger({ address, port: ports.ledger, revoked, tls: served.files(as) })),
    { ...controlMachinesRecord, value: listOf([address], 2), ifVersion: 0 });
  await expect(write(asHost(hostA))).rejects.toThrow('ownership/role');
  await write(operator);
  await follower.update();
  expect(copies()).toEqual([2, 2]);
  await storeMachineList(layout, listOf([address], 3));
  await follower.update();
  expect(copies()).toEqual([3, 3]);
  await forgetMachineList(layout);
  expect(copies()).toEqual([undefined, undefined]);
});

it.concurrent('finds a leader that joined later before a request times out, and waits for an election', async () => {
  const [tls, a, b] = [await issue(operator), newAddress(), newAddress()];
  const next = kept(await serveLedger({ ...loopback, core: served.core, revoked, logger: silent, tls: await issue({ role: 'ledger', name: 'b' }) }));
  const lose = await machine(a, ports.ledger, served.server.port);
  const connection = { address: a, port: ports.ledger, tls, revoked };
  const ledger = kept(connectLedger(connection));
  await ledger.listHosts();
  await writeMachineList(dirname(tls.caPath), listOf([a, b]));
  lose();
  setTimeout(() => void machine(b, ports.ledger, next.port), 1_000);
  expect(await Promise.all([ledger.listHosts(), openLedger(connection).then((one) => kept(one).listHosts())])).toEqual([[], []]);
});

it.concurrent('renews at another authority', async () => {
  const [material, a, b] = [await issue(operator), newAddress(), newAddress()];
  const { port } = kept(await serveAuthority({ dir, ...loopback, now: Date.now }));
  (await machine(a, ports.authority, port))();
  await machine(b, ports.authority, port);
  await writeMachineList(dirname(material.caPath), listOf([a, b]));
  const renewal = renewCertificate({ endpoint: { address: a, port: ports.authority }, material, nowMs: Date.now() + 80 * 86_400_000 });
  expect(await renewal).toMatchObject({ identity: operator });
});

it.concurrent('gives an API call up without repeating it, and sends the next one elsewhere', async () => {
  const [tls, a, b, calls] = [await issue(operator), newAddress(), newAddress(), [] as string[]];
  const serve = async (address: string): Promise<void> => {
    const { certPath, keyPath } = await issue({ role: 'web', name: 'page' }, [address]);
    const server = createHttpsServer({ cert: readFileSync(certPath), key: readFileSync(keyPath) }, ({ url }, response) => {
      calls.push(`${address}${url}`);
      if (address === a) lose();
      response.end('{}');
    });
    const lose = await machine(address, ports.web, await listen(server));
  };
  await serve(a);
  await writeMachineList(dirname(tls.caPath), listOf([a, b]));
  const api = new ApiCaller({ api: { url: `https://${a}:${ports.web}` }, tls });
  const first = api.call('POST /first').catch(String);
  await vi.waitUntil(() => calls.length > 0, 10_000);
  await serve(b);
  expect(await first).toContain('no longer answers');
  await api.call('POST /second');
  expect(calls).toEqual([`${a}/first`, `${b}/second`]);
});

/** Answers a poll with a task, and every other call with an empty message. */
const fakeTemporal = (): Server => createHttp2Server().on('stream', (call, headers) => {
  const body = proto.temporal.api.workflowservice.v1.PollActivityTaskQueueResponse
    .encode(headers[':path']!.includes('Poll') ? { taskToken: Buffer.from('task') } : {}).finish();
  call.on('error', () => undefined).resume().respond({ 'content-type': 'application/grpc' }, { waitForTrailers: true });
  call.once('wantTrailers', () => call.sendTrailers({ 'grpc-status': 0 })).end(Buffer.from([0, 0, 0, 0, body.length, ...body]));
});

it.concurrent("answers a lost front's task at another, past one that has no server", async () => {
  const addresses = [newAddress(), newAddress(), newAddress()] as const;
  const [server, none] = [await listen(fakeTemporal()), await listen(createServer((socket) => socket.destroy()))];
  const front = async (address: string, behind: number) => {
    const tls = await issue({ role: 'temporal', name: 'front' }, [address]);
    const { port } = kept(await serveTlsFront({ listen: loopback, tls, revoked, logger: silent, behind: async () => connect(behind, '127.0.0.1') }));
    writeFileSync(join(dirname(tls.keyPath), taskTokenKeyFile), 'shared');
    return machine(address, ports.temporalFront, port);
  };
  const targetOf = async (identity: Identity) => {
    const tls = { ...await issue(identity), serverName: null };
    await writeMachineList(dirname(tls.caPath), listOf(addresses));
    return { address: `${addresses[0]}:${ports.temporalFront}`, namespace: 'default', tls };
  };
  const target = await targetOf(operator);
  expect(frontsOf({ ...target, address: `${addresses[0]}:7233` })).toBeNull();
  await front(addresses[1], none);
  const opening = WorkerConnection.open(await targetOf(asHost(hostA)), silent);
  await expect(pingTemporal(target, 10_000)).rejects.toThrow('ECONNREFUSED');
  const lose = await front(addresses[0], server);
  const [worker, client] = [kept(await opening).current.workflowService, kept((await connectTemporal(target, null)).connection)];
  const { taskToken } = await worker.pollActivityTaskQueue({ taskQueue: { name: hostTaskQueue(hostA) } });
  lose();
  await front(addresses[2], server);
  await Promise.all([worker.respondActivityTaskCompleted({ taskToken }), client.workflowService.getSystemInfo({}), pingTemporal(target, 4_000)]);

  const stranger = connect(Number((await tunnelTo(frontsOf(target)!, 'client')).address.split(':')[1]), '127.0.0.1');
  stranger.write('CONNECT temporal:1 HTTP/1.1\r\nHost: temporal\r\n\r\n');
  expect(await stranger.toArray()).toEqual([]);
}, 40_000);
