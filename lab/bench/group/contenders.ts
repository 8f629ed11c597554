/** What commits: the ledger's group and etcd; and the floors below them, a sync and an echo. */
import { fork } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { closeSync, fdatasyncSync, openSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { hostName } from '../../../contracts/identity.ts';
import { scriptPath } from '../../../lib/installation.ts';
import { issueCertificate } from '../../../lib/pki/certificates.ts';
import type { TlsMaterial } from '../../../lib/pki/certificates.ts';
import { openRevocationList } from '../../../lib/pki/revocation.ts';
import { connectTls } from '../../../lib/pki/tls.ts';
import { bareFacts } from '../../bare-facts.ts';
import { LedgerProcesses } from '../../histories/ledger-processes.ts';
import { EtcdCluster } from './etcd-cluster.ts';
import type { Commit } from './load.ts';

export const contenderNames = ['raft', 'etcd', 'disk', 'echo'] as const;
export type ContenderName = (typeof contenderNames)[number];

/** Ready to be measured. */
export interface Contender {
  readonly name: ContenderName;
  /** Processes that do the work, but for the clients' own. */
  readonly pids: readonly number[];
  /** A client with a connection of its own. */
  readonly client: (number: number) => Promise<Commit> | Commit;
  readonly close?: () => Promise<void> | void;
}

const memberIds = [1, 2, 3];

/**
 * Members as `runners/ledger` runs them. A client is a host that tells its facts again and again,
 * the only event whose size is free; the payload comes on top of some 500 bytes of them.
 */
async function raft(ledgers: LedgerProcesses): Promise<Contender> {
  for (const id of memberIds) await ledgers.configure(id, memberIds);
  await Promise.all(memberIds.map((id) => ledgers.start(id)));
  const publicKeyPem = generateKeyPairSync('ed25519').publicKey
    .export({ type: 'spki', format: 'pem' }).toString();
  let count = 0;
  return {
    name: 'raft', pids: ledgers.pids,
    client: async (number) => {
      const name = hostName(`host-${number}`);
      const ledger = await ledgers.clientOf({ role: 'host', name });
      return async (bytes) => {
        count += 1;
        const features = [String(count).padStart(bytes, '0')];
        const [verdict] = await ledger.propose([
          { kind: 'join-host', facts: { ...bareFacts(name), features }, publicKeyPem }]);
        if (verdict?.accepted !== true || !verdict.changed) {
          throw new Error(`the ledger has committed nothing: ${JSON.stringify(verdict)}`);
        }
      };
    },
  };
}

async function etcd(program: string, dir: string, tls: TlsMaterial): Promise<Contender> {
  const cluster = await EtcdCluster.start({ program, dir, tls });
  return {
    name: 'etcd', pids: cluster.pids, client: (number) => cluster.client(number),
    close: () => cluster.close(),
  };
}

/** Appends to a file and syncs it, without another thread or process. */
function disk(dir: string): Contender {
  const file = openSync(join(dir, 'floor'), 'a');
  return {
    name: 'disk', pids: [],
    client: () => async (bytes) => {
      writeSync(file, Buffer.alloc(bytes, 'x'));
      fdatasyncSync(file);
    },
    close: () => closeSync(file),
  };
}

/** Bytes to another process and back. */
async function echo(dir: string, tls: TlsMaterial): Promise<Contender> {
  const server = fork(scriptPath('lab/bench/group/tls-echo.ts'),
    [tls.certPath, tls.keyPath, tls.caPath]);
  const port = await new Promise<number>((resolve, reject) => {
    server.once('message', (message) => resolve(Number(message)));
    server.once('exit', (code) => reject(new Error(`the echo ended with ${code}`)));
  });
  const revoked = openRevocationList({ path: join(dir, 'ca/revoked.json'), caPath: tls.caPath });
  return {
    name: 'echo', pids: server.pid === undefined ? [] : [server.pid],
    client: async () => {
      const socket = await connectTls({
        host: '127.0.0.1', port, material: tls, revoked, expected: [{ role: 'lab' }] });
      socket.setNoDelay(true);
      return async (bytes) => {
        const { promise, resolve, reject } = Promise.withResolvers<void>();
        let missing = bytes;
        const take = (chunk: Buffer): void => {
          missing -= chunk.length;
          if (missing === 0) resolve();
        };
        socket.on('data', take).once('close', reject);
        socket.write(Buffer.alloc(bytes, 'x'));
        await promise;
        socket.off('data', take).off('close', reject);
      };
    },
    close: () => server.disconnect(),
  };
}

export interface Contest {
  readonly contenders: readonly Contender[];
  readonly close: () => Promise<void>;
}

/** Starts those that were asked for; what they write lies in a folder in `dir` until the end. */
export async function startContenders({ names, dir, etcdProgram }: {
  readonly names: readonly ContenderName[]; readonly dir: string; readonly etcdProgram: string;
}): Promise<Contest> {
  const ledgers = await LedgerProcesses.prepare(memberIds, { parent: dir, isDirect: true });
  const contenders: Contender[] = [];
  const close = async (): Promise<void> => {
    for (const contender of contenders) await contender.close?.();
    await ledgers.end();
  };
  try {
    const tls = await issueCertificate({
      dir: join(ledgers.dir, 'ca'), identity: { role: 'lab', name: 'group' },
      addresses: ['127.0.0.1'], nowMs: Date.now(), outDir: ledgers.dir });
    const starts: Record<ContenderName, () => Promise<Contender> | Contender> = {
      raft: () => raft(ledgers), etcd: () => etcd(etcdProgram, ledgers.dir, tls),
      disk: () => disk(ledgers.dir), echo: () => echo(ledgers.dir, tls),
    };
    for (const name of names) contenders.push(await starts[name]());
    return { contenders, close };
  } catch (error) {
    await close();
    throw error;
  }
}
