/** Images and guests' addresses, through the API and a runner's peer port. The guests' agents are stand-ins. */
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { pino } from 'pino';
import { afterAll, expect, it } from 'vitest';
import { WebSocket } from 'ws';
import { CodedError } from '../../contracts/failures.ts';
import { vmName } from '../../contracts/identity.ts';
import { inventoryFeature } from '../../contracts/status/inventory.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { answerRead } from '../../runners/host/host-reads.ts';
import { changeImages } from '../../runners/host/images/image-uploads.ts';
import { consoleServer } from '../../runners/host/local-api.ts';
import { servePeerLinks } from '../../runners/host/migration/peer-link.ts';
import { hostOf } from '../cli/fake-world.ts';
import { localApi } from './local-api.ts';
import { sender } from './requests.ts';

const api = await localApi({}, async () => ({ hosts: {} }));
const log = pino({ level: 'silent' });
const macAddress = '52:54:00:aa:00:01';
const asked: string[] = [];
const link = (mac: string, ip: string) => ({ 'hardware-address': mac, 'ip-addresses': [{ 'ip-address': ip, prefix: 24 }] });
const host: any = {
  config: { stateDir: api.dir, imageDirectories: [join(api.dir, 'images')] }, ledger: await api.backend.ledger(),
  hypervisor: {
    spec: async () => ({ nics: [{ name: 'eth0', macAddress }], guestAgent: true }),
    askAgent: async (vm: string) => {
      asked.push(vm);
      if (vm === 'left') throw new CodedError('vm/unknown', vm);
      return [link('', '172.17.0.1'), link(macAddress, `192.0.2.${vm.length}`)];
    },
  },
};
let hostSide: Socket;
const peers = await servePeerLinks({
  address: '127.0.0.1', port: 0, log, greet: () => ({ code: 'link/lost', detail: '' }),
  tls: {
    material: await api.issue({ role: 'host', name: 'h1' }),
    revoked: openRevocationList({ path: (await api.backend.config()).revokedPath, caPath: api.tls.caPath }),
  },
  sides: [consoleServer(() => ({
    ...host, read: (query) => answerRead(host, host, query),
    changeImages: (request, socket) => changeImages(host, request, hostSide = socket),
  }), log)],
});
const { facts } = hostOf('h1');
await api.ledger.as({ role: 'host', name: 'h1' }).propose([{
  kind: 'join-host', publicKeyPem: generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'pem' }).toString(),
  facts: { ...facts, migrationAddress: '127.0.0.1', peerPort: peers.port, features: [...facts.features, inventoryFeature] },
}]);
afterAll(() => Promise.all([api.close(), peers.close()]));

const disk = Buffer.alloc(64 * 1024);
disk.writeUInt16BE(0x55aa, 510);

it.each<[string, object, (socket: WebSocket) => void, object]>([
  ['whole', {}, (socket) => socket.send(disk), { outcome: 'succeeded' }],
  ['spoilt', { checksum: '0'.repeat(64) }, (socket) => socket.send(disk), { outcome: 'failed', code: 'vm/image-refused' }],
  ['abandoned', {}, (socket) => socket.close(), { outcome: 'cancelled' }],
  ['cut', {}, () => hostSide.destroy(), { outcome: 'failed', code: 'host/unreachable' }],
])('audits the end of an upload that is %s', async (name, more, act, end) => {
  const { ticket } = (await api.admin('POST /v1/hosts/h1/images', { name, sizeBytes: disk.length, ...more })).body;
  const socket = new WebSocket(`${api.url}/v1/console?ticket=${ticket}`);
  await once(socket, 'open');
  act(socket);
  await once(socket, 'close');
  await expect.poll(async () => (await api.admin('GET /v1/audit')).body.items.filter(({ input }: any) => input?.name === name))
    .toMatchObject([{ ...end, actor: 'certificate:ann' }, { outcome: 'accepted' }, { outcome: 'requested' }]);
});

it('refuses a name that another host has', async () => {
  const { body } = await api.admin('POST /v1/hosts/h2/images', { name: 'whole', sizeBytes: 1 });
  expect(body.detail).toContain('whole exists on h1');
});

it('lists and deletes the image that arrived', async () => {
  expect((await api.admin('GET /v1/images')).body.images).toMatchObject([{ name: 'whole', host: 'h1' }]);
  await api.admin('DELETE /v1/hosts/h1/images?path=whole');
  expect((await api.admin('GET /v1/images')).body.images).toEqual([]);
});

it('asks each agent once for all callers, and tells a member only the addresses of the project', async () => {
  await api.admin('PUT /v1/projects/shop', {});
  for (const vm of ['db', 'left']) await api.addVm(vm, { guestAgent: true });
  await api.addVm('web', { guestAgent: true, project: 'shop' });
  await api.addVm('plain');
  await api.ledger.as({ role: 'control', name: 'control' })
    .propose(['db', 'left', 'web', 'plain'].map((vm) => ({ kind: 'desire', vm: vmName(vm), epoch: 1, desired: 'running' })));
  const member = sender(api.url, await api.token({ role: 'viewer', project: 'shop' }));
  const web = { vm: 'web', project: 'shop', addresses: ['192.0.2.3/24'] };
  expect((await member('GET /v1/addresses')).body.items).toEqual([web]);
  expect((await api.admin('GET /v1/addresses')).body.items).toEqual([{ vm: 'db', addresses: ['192.0.2.2/24'] }, web]);
  expect(asked.toSorted()).toEqual(['db', 'left', 'web']);
});
