/** A console from a WebSocket through the API and a host's peer port to a stand-in for QEMU's socket. */
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { get } from 'node:http';
import { connect, type Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { pino } from 'pino';
import { afterAll, expect, it } from 'vitest';
import { WebSocket } from 'ws';
import type { World } from '../../cli/context.ts';
import { runCommandLine } from '../../cli/program.ts';
import { attachConsole, consoleProtocol, openConsoleStream } from '../../client/host-socket.ts';
import { CodedError } from '../../contracts/failures.ts';
import { vmName } from '../../contracts/identity.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { connectTls } from '../../lib/pki/tls.ts';
import { endSessionsOf } from '../../runners/api/identity/end-sessions.ts';
import { consoleServer } from '../../runners/host/local-api.ts';
import { servePeerLinks } from '../../runners/host/migration/peer-link.ts';
import { hostOf } from '../cli/fake-world.ts';
import { localApi } from './local-api.ts';
import { sender } from './requests.ts';

const api = await localApi();
const log = pino({ level: 'silent' });
const operator = Object.assign(await api.backend.config(), { hosts: {} });
const revoked = openRevocationList({ path: operator.revokedPath, caPath: api.tls.caPath });
const serials: PassThrough[] = [];
const peers = await servePeerLinks({
  address: '127.0.0.1', port: 0, log, greet: () => ({ code: 'link/lost', detail: '' }),
  tls: { material: await api.issue({ role: 'host', name: 'h1' }), revoked },
  sides: [consoleServer(() => ({
    read: async () => [], changeImages: async () => null,
    consoleHistory: async () => 'login: \x1b[6n',
    openConsole: async ({ vm, screen }) => {
      if (vm === 'off') throw new CodedError('vm/not-running', 'off is stopped');
      if (vm === 'reused') {
        await api.ledger.as({ role: 'control', name: 'control' }).propose([{ kind: 'delete', vm, epoch: 1 }]);
        await api.addVm(vm);
      }
      const stream = serials[serials.push(new PassThrough()) - 1]!;
      if (screen) stream.write('RFB');
      return stream;
    },
  }), log)],
});
await api.ledger.as({ role: 'host', name: 'h1' }).propose([{
  kind: 'join-host', facts: { ...hostOf('h1').facts, migrationAddress: '127.0.0.1', peerPort: peers.port },
  publicKeyPem: generateKeyPairSync('ed25519').publicKey.export({ type: 'spki', format: 'pem' }).toString(),
}]);
await api.addVm('db');
await api.addVm('off');
afterAll(async () => {
  await api.close();
  await peers.close();
});

const newTicket = async (): Promise<string> => (await api.admin('POST /v1/vms/db/console')).body.ticket;

async function redeem(ticket: string, origin = api.url) {
  const socket = new WebSocket(`${api.url}/v1/console?ticket=${ticket}`, { origin });
  const seen = { text: '', reason: '' };
  socket.on('message', (data: Buffer) => { seen.text += data.toString(); });
  socket.on('close', (_, reason) => { seen.reason = reason.toString(); });
  await once(socket, 'open');
  return { socket, seen };
}

it('replays the log without its terminal queries, relays both ways, and frees the console', async () => {
  const { socket, seen } = await redeem(await newTicket());
  socket.send('root');
  await expect.poll(() => seen.text).toBe('login: root');
  socket.close();
  await expect.poll(() => serials.at(-1)?.destroyed).toBe(true);
});

it('opens the screen without the log, beside the serial console', async () => {
  const serial = await redeem(await newTicket());
  const screen = await redeem((await api.admin('POST /v1/vms/db/screen')).body.ticket);
  await expect.poll(() => screen.seen.text).toBe('RFB');
  expect(serial.seen.reason).toBe('');
});

it('refuses another site, and a used or invented ticket', async () => {
  const ticket = await newTicket();
  await expect(redeem(ticket, 'https://other.example')).rejects.toThrow('403');
  await redeem(ticket);
  await expect(redeem(ticket)).rejects.toThrow('401');
  await expect(redeem('invented')).rejects.toThrow('401');
  await expect.poll(async () => JSON.stringify((await api.admin('GET /v1/audit')).body)).toContain('api/cross-site');
});

it('gives nothing for a ticket whose token was revoked', async () => {
  const token = await api.token({ name: 'brief', role: 'operator' });
  const { ticket } = (await sender(api.url, token)('POST /v1/vms/db/console')).body;
  await api.admin('DELETE /v1/tokens/brief');
  const { seen } = await redeem(ticket);
  await expect.poll(() => seen, { timeout: 5_000 }).toEqual({ text: '', reason: 'The session has ended' });
});

it('closes a console when its session is ended', async () => {
  const { headers } = await api.anonymous('POST /v1/session', { token: await api.token({ name: 'eve', role: 'operator' }) });
  const cookie = headers.get('set-cookie')!.split(';')[0]!;
  const { seen } = await redeem((await api.anonymous('POST /v1/vms/db/console', {}, { cookie })).body.ticket);
  await endSessionsOf(api.server.services, 'token:eve');
  await expect.poll(() => seen.reason, { timeout: 5_000 }).toBe('The session has ended');
});

it('gives no ticket if the name passed to another VM while the console opened', async () => {
  await api.addVm('reused');
  expect((await api.admin('POST /v1/vms/reused/console')).body).toMatchObject({ code: 'vm/unknown' });
  await expect.poll(() => serials.at(-1)?.destroyed).toBe(true);
});

it('leaves other upgrades to the routes', async () => {
  const request = get(`${api.url}/healthz`, { headers: { connection: 'upgrade', upgrade: 'h2c' } });
  expect((await once(request, 'response'))[0].resume().statusCode).toBe(200);
});

it('tells a window that a newer one has taken over', async () => {
  const first = await redeem(await newTicket());
  await redeem(await newTicket());
  await expect.poll(() => first.seen.reason).toMatch(/another window/);
});

it('passes on the host\'s refusal', async () => {
  expect((await api.admin('POST /v1/vms/off/console')).body)
    .toMatchObject({ code: 'vm/not-running', detail: 'off is stopped' });
});

it('serves the CLI on another machine: the serial console, and the screen on a local port', async () => {
  let text = '';
  const sink = { write: (more: string) => { text += more; }, columns: null };
  const [stdin, interruption] = [new PassThrough(), Promise.withResolvers<void>()];
  const stdout = new PassThrough().on('data', (chunk: Buffer) => sink.write(String(chunk)));
  const run = (...words: string[]) => runCommandLine({ argv: ['vm', 'console', ...words], world: {
    stdout: sink, stderr: sink, commandName: 'novacron', environment: {}, interrupted: interruption.promise,
    openBackend: () => ({ ...api.backend, close: async () => undefined }),
    joinConsole: (socket: Socket) => attachConsole(socket, { stdin, stdout }),
  } as unknown as World });
  const [serial, screen] = [run('db'), run('db', '--vnc')];
  stdin.write('root');
  await expect.poll(() => text).toMatch(/^(?=[^]*root)[^]*viewer at/);
  const port = /127\.0\.0\.1:(\d+)/.exec(text)![1]!;
  const viewer = connect(Number(port), '127.0.0.1');
  expect(String((await once(viewer, 'data'))[0])).toBe('RFB');
  viewer.destroy();
  await expect.poll(() => serials.at(-1)?.destroyed).toBe(true);
  expect([await run('db', '--listen', port), await run('off')]).toEqual([2, 3]);
  stdin.write('\x1d');
  interruption.resolve();
  expect([await serial, await screen]).toEqual([0, 0]);
});

it('is closed to other hosts, and serves operators nothing else', async () => {
  const dial = (material: typeof api.tls) => connectTls({
    host: '127.0.0.1', port: peers.port, protocol: consoleProtocol, material, revoked, expected: [{ role: 'host' }] });
  const socket = await dial(await api.issue({ role: 'host', name: 'h2' }));
  await expect(openConsoleStream({ socketPath: 'h1', socket, vm: vmName('db') }))
    .rejects.toMatchObject({ code: 'host/unreachable' });
  const own = await dial(api.tls);
  own.write(`${JSON.stringify({ version: 1, op: 'shutdown', graceMs: 0 })}\n`);
  expect(String((await once(own, 'data'))[0])).toContain('this port serves consoles');
  own.destroy();
});
