/**
 * Carries connections from the other control machines to the one that runs Temporal's server. A
 * machine that loses power closes nothing, so both sides watch a heartbeat: Temporal would
 * otherwise hand tasks to the dead machine's polls, and its clients would wait for minutes.
 */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { Socket } from 'node:net';
import type { Logger } from 'pino';
import type { ControlMachine } from '../../contracts/ledger/control-machines.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { connectTls, endWhenRevoked } from '../../lib/pki/tls.ts';
import type { TlsMaterial } from '../../lib/pki/tls.ts';
import { serveTls } from '../../lib/rpc/tls-server.ts';
import type { TlsServer } from '../../lib/rpc/tls-server.ts';
import { loopback } from './server-config.ts';

const heartbeatProtocol = 'novacron-heartbeat';
const beatEveryMs = 1_000;
const missedBeatCountMax = 5;
const [searchMsMax, connectMsMax] = [1_500, 5_000];

export interface RelayOptions {
  /** Temporal's port on loopback. */
  readonly port: number;
  readonly relayPort: number;
  readonly tls: TlsMaterial;
  readonly revoked: RevocationList;
  readonly logger: Logger;
}

type Place = Pick<ControlMachine, 'name' | 'address'>;

/** Counts beats instead of time, so that a pause of this process is not blamed on the other. */
function untilSilent(socket: Socket): Promise<void> {
  let missedCount = 0;
  const timer = setInterval(() => {
    missedCount += 1;
    if (missedCount > missedBeatCountMax) socket.destroy();
    else socket.write('.');
  }, beatEveryMs);
  socket.on('data', () => { missedCount = 0; }).on('error', () => undefined);
  return new Promise((resolve) => socket.once('close', () => resolve(clearInterval(timer))));
}

function splice(one: Socket, other: Socket): void {
  for (const [from, to] of [[one, other], [other, one]] as const) {
    if (from.destroyed) to.destroy();
    from.setNoDelay(true).on('error', () => undefined).on('close', () => to.destroy()).pipe(to);
  }
}

/** On the machine that runs the server. The others find it because no other listens. */
export function serveRelay(options: RelayOptions, address: string): Promise<TlsServer> {
  const expected = [{ role: 'temporal' }] as const;
  const open = new Map<Socket, string>();
  return serveTls({
    ...options, address, port: options.relayPort, expected,
    protocols: new Map([[heartbeatProtocol, expected]]),
    serve: (socket, { name }) => {
      if (socket.alpnProtocol === heartbeatProtocol) {
        void untilSilent(socket).then(() => {
          for (const [one, from] of open) if (from === name) one.destroy();
        });
        return;
      }
      open.set(socket.once('close', () => open.delete(socket)), name);
      splice(socket, connect(options.port, loopback));
    },
  });
}

export interface Relay {
  readonly to: string;
  /** Settles once the server's machine is lost, and the port on loopback is free again. */
  readonly ended: Promise<void>;
  close(): void;
}

/** Offers Temporal's port on this machine's loopback. Returns null if none of them runs it. */
export async function openRelay(
  { port, relayPort, tls: material, revoked }: RelayOptions, machines: readonly Place[],
): Promise<Relay | null> {
  const dial = ({ name, address }: Place, more: { timeoutMs: number; protocol?: string }) =>
    connectTls({
      ...more, host: address, port: relayPort, material, revoked,
      expected: [{ role: 'temporal', name }],
    });
  const attempts = machines.map(async (machine) => ({
    machine, socket: await dial(machine, { timeoutMs: searchMsMax, protocol: heartbeatProtocol }),
  }));
  const found = await Promise.any(attempts).catch(() => null);
  if (found === null) return null;
  for (const attempt of attempts) {
    attempt.then((one) => one === found || one.socket.destroy(), () => undefined);
  }
  endWhenRevoked({ socket: found.socket, revoked });
  const clients = new Set<Socket>();
  const server = createServer((client) => {
    clients.add(client.on('error', () => undefined).once('close', () => clients.delete(client)));
    dial(found.machine, { timeoutMs: connectMsMax })
      .then((socket) => splice(client, socket), () => client.destroy());
  });
  const silence = untilSilent(found.socket);
  await once(server.listen(port, loopback), 'listening');
  const ended = silence.then(async () => {
    for (const client of clients) client.destroy();
    await once(server.close(), 'close');
  });
  return { to: found.machine.name, ended, close: () => void found.socket.destroy() };
}
