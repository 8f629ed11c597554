/** Three members of etcd on this machine, with TLS for clients and between them. */
import { spawn, spawnSync } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { connect } from 'node:http2';
import type { ClientHttp2Session } from 'node:http2';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { CodedError } from '../../../contracts/failures.ts';
import { secureContextOptions } from '../../../lib/pki/tls.ts';
import type { TlsMaterial } from '../../../lib/pki/tls.ts';
import { pollUntil } from '../../../lib/poll.ts';
import { raisedNice } from '../../../runners/cpu-priority.ts';
import { freePort } from '../../../runners/free-port.ts';
import type { Commit } from './load.ts';

const startTimeoutMs = 30_000;

/** Version of an etcd program; null where there is none. */
export function etcdVersion(program: string): string | null {
  const { stdout } = spawnSync(program, ['--version'], { encoding: 'utf8' });
  return /etcd Version: (\S+)/.exec(stdout ?? '')?.[1] ?? null;
}

interface Ask {
  readonly path: string;
  readonly type: string;
  readonly body: Buffer;
}

/** One request over an open connection; `grpc-status` is checked where there is one. */
function ask(session: ClientHttp2Session, { path, type, body }: Ask): Promise<Buffer> {
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
  const stream = session.request({
    ':method': 'POST', ':path': path, 'content-type': type, te: 'trailers' });
  const chunks: Buffer[] = [];
  let problem: string | null = null;
  const look = (headers: { readonly [name: string]: unknown }): void => {
    const status = headers['grpc-status'] ?? '0';
    if (status !== '0') problem = `etcd answers ${String(status)}: ${headers['grpc-message']}`;
  };
  stream.on('response', look).on('trailers', look).once('error', reject);
  stream.on('data', (chunk: Buffer) => chunks.push(chunk));
  stream.once('end', () => (problem === null ? resolve(Buffer.concat(chunks))
    : reject(new CodedError('internal', problem))));
  stream.end(body);
  return promise;
}

function bytesField(number: number, bytes: Buffer): Buffer {
  const head = [number << 3 | 2];
  let rest = bytes.length;
  for (; rest > 127; rest >>>= 7) head.push(rest & 127 | 128);
  return Buffer.concat([Buffer.of(...head, rest), bytes]);
}

/** gRPC's frame with a PutRequest: key 1, value 2. Pure. */
export function putRequest(key: string, value: Buffer): Buffer {
  const message = Buffer.concat([bytesField(1, Buffer.from(key)), bytesField(2, value)]);
  const head = Buffer.alloc(5);
  head.writeUInt32BE(message.length, 1);
  return Buffer.concat([head, message]);
}

export class EtcdCluster {
  readonly #members: readonly ChildProcess[];
  readonly #tls: TlsMaterial;
  readonly #sessions: ClientHttp2Session[] = [];
  #leaderPort = 0;

  private constructor(members: readonly ChildProcess[], tls: TlsMaterial) {
    this.#members = members;
    this.#tls = tls;
  }

  /** Settings are etcd's own: sync on, heartbeats of 100 ms, elections after 1 s. */
  static async start({ program, dir, tls }: {
    readonly program: string; readonly dir: string; readonly tls: TlsMaterial;
  }): Promise<EtcdCluster> {
    const places = [];
    for (const name of ['m1', 'm2', 'm3']) {
      const [clientPort, peerPort] = [await freePort(), await freePort()];
      places.push({ name, clientPort, peer: `https://127.0.0.1:${peerPort}` });
    }
    const initial = places.map(({ name, peer }) => `${name}=${peer}`).join();
    const members = places.map(({ name, clientPort, peer }) => {
      const client = `https://127.0.0.1:${clientPort}`;
      // With the priority that members of the ledger give themselves, where they may.
      return spawn('nice', ['-n', String(raisedNice), program,
        '--name', name, '--data-dir', join(dir, name), '--initial-cluster', initial,
        '--listen-client-urls', client, '--advertise-client-urls', client,
        '--listen-peer-urls', peer, '--initial-advertise-peer-urls', peer,
        '--client-cert-auth', '--trusted-ca-file', tls.caPath, '--cert-file', tls.certPath,
        '--key-file', tls.keyPath, '--peer-client-cert-auth', '--peer-trusted-ca-file', tls.caPath,
        '--peer-cert-file', tls.certPath, '--peer-key-file', tls.keyPath,
        '--logger', 'zap', '--log-level', 'error',
      ], { stdio: ['ignore', 'ignore', 'inherit'] });
    });
    const cluster = new EtcdCluster(members, tls);
    try {
      await cluster.#findLeader(places.map(({ clientPort }) => clientPort));
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  get pids(): readonly number[] {
    return this.#members.flatMap(({ pid }) => (pid === undefined ? [] : [pid]));
  }

  #session(port: number): ClientHttp2Session {
    const session = connect(`https://127.0.0.1:${port}`, {
      createConnection: () => connectTls({
        host: '127.0.0.1', port, ALPNProtocols: ['h2'], ...secureContextOptions(this.#tls),
      }).setNoDelay(true),
    });
    // What is on its way fails with it.
    session.on('error', () => {});
    this.#sessions.push(session);
    return session;
  }

  async #findLeader(ports: readonly number[]): Promise<void> {
    let turn = 0;
    const isFound = await pollUntil(async () => {
      const port = ports[turn++ % ports.length] as number;
      const answer = await ask(this.#session(port), {
        path: '/v3/maintenance/status', type: 'application/json', body: Buffer.from('{}'),
      }).catch(() => null);
      if (answer === null) return false;
      const status = JSON.parse(answer.toString()) as {
        header?: { member_id?: string }; leader?: string;
      };
      this.#leaderPort = port;
      return status.leader !== undefined && status.leader === status.header?.member_id;
    }, { timeoutMs: startTimeoutMs, intervalMs: 50 });
    if (isFound) return;
    throw new CodedError('internal', `etcd has no leader after ${startTimeoutMs} ms`);
  }

  /** A connection of its own to the leader, with one key that it writes again and again. */
  client(number: number): Commit {
    const session = this.#session(this.#leaderPort);
    return async (bytes) => void await ask(session, {
      path: '/etcdserverpb.KV/Put', type: 'application/grpc',
      body: putRequest(`client-${number}`, Buffer.alloc(bytes, 'x')),
    });
  }

  async close(): Promise<void> {
    for (const session of this.#sessions) session.destroy();
    await Promise.all(this.#members.map(async (member) => {
      if (member.pid === undefined || member.exitCode !== null) return;
      const exited = new Promise((resolve) => member.once('exit', resolve));
      member.kill('SIGKILL');
      await exited;
    }));
  }
}
