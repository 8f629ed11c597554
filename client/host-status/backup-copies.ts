/** An operator's requests about the cluster backups that a host keeps. */
import { createReadStream } from 'node:fs';
import { request as httpRequest, type IncomingMessage } from 'node:http';
import { basename } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { isEdge } from '../../contracts/edge/host.ts';
import { CodedError } from '../../contracts/failures.ts';
import { isSilent } from '../../contracts/limits.ts';
import type { HostView } from '../../contracts/ownership.ts';
import type { HostFacts } from '../../contracts/runner.ts';
import {
  backupCopiesFeature, backupCopiesProtocol, heldBackups, hostCredentials,
} from '../../contracts/status/cluster-backup.ts';
import type { BackupNote, HeldBackups } from '../../contracts/status/cluster-backup.ts';
import { readJsonAnswer } from '../../lib/bounded-read.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { connectTls } from '../../lib/pki/tls.ts';
import { failureResponse } from '../../lib/rpc/authority-wire.ts';
import type { OperatorConfig } from '../operator-config.ts';

export type Caller = Pick<OperatorConfig, 'tls' | 'revokedPath'>;
type Peer = Pick<HostFacts, 'name' | 'migrationAddress' | 'peerPort'>;

const answerBytesMax = 16 << 20;

/** Edge hosts accept no connections, and are trusted with less. */
export const keepsCopies = (facts: HostFacts): boolean =>
  facts.features.includes(backupCopiesFeature) && !isEdge(facts);

export class HostCopies {
  readonly #caller: Caller;
  readonly #host: Peer;
  readonly #idleMsMax: number;

  constructor(caller: Caller, host: Peer, idleMsMax = 30_000) {
    this.#caller = caller;
    this.#host = host;
    this.#idleMsMax = idleMsMax;
  }

  async describe(): Promise<HeldBackups> {
    return heldBackups.parse(await this.#ask('GET', '/backups'));
  }

  async credentials(): Promise<ReturnType<typeof hostCredentials.parse>> {
    return hostCredentials.parse(await this.#ask('GET', '/credentials'));
  }

  async add(path: string, bytes: number): Promise<void> {
    await this.#ask('PUT', `/backups/${basename(path)}`, bytes, () => createReadStream(path));
  }

  async remove(name: string): Promise<void> {
    await this.#ask('DELETE', `/backups/${name}`);
  }

  async writeNote(note: BackupNote): Promise<void> {
    const body = Buffer.from(JSON.stringify(note));
    await this.#ask('PUT', '/note', body.length, () => Readable.from([body]));
  }

  async #ask(
    method: string, path: string, bytes = 0, body = (): Readable => Readable.from([]),
  ): Promise<unknown> {
    const [{ tls, revokedPath }, { name, migrationAddress, peerPort }] = [this.#caller, this.#host];
    const socket = await connectTls({
      host: migrationAddress, port: peerPort, protocol: backupCopiesProtocol, material: tls,
      expected: [{ role: 'host', name }], timeoutMs: Math.min(this.#idleMsMax, 10_000),
      revoked: openRevocationList({ path: revokedPath, caPath: tls.caPath }),
    });
    socket.setTimeout(this.#idleMsMax, () => socket.destroy(new Error('no answer')));
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        const headers = { 'content-length': bytes };
        const sent =
          httpRequest({ createConnection: () => socket, method, path, headers }, resolve);
        pipeline(body(), sent.on('error', reject)).catch(reject);
      });
      const answer = await readJsonAnswer(response, answerBytesMax);
      if (response.statusCode === 200) return answer;
      const { code, detail } = failureResponse.shape.failure.parse(answer);
      throw new CodedError(code, detail);
    } catch (error) {
      if (error instanceof CodedError) throw error;
      throw new CodedError('link/lost', `${name}: ${(error as Error).message}`, error);
    } finally {
      socket.destroy();
    }
  }
}

const askedHostCount = 3;
const noteMsMax = 2_000;

/** The newest note of a few hosts, those of this machine first. Null if none has one. */
export async function readBackupNote(
  config: Caller & Pick<OperatorConfig, 'hosts'>, hosts: readonly HostView[],
): Promise<BackupNote | null> {
  const isLocal = ({ facts }: HostView): number => Number(facts.name in config.hosts);
  const asked = hosts.filter((host) => keepsCopies(host.facts) && !isSilent(host))
    .toSorted((a, b) => isLocal(b) - isLocal(a)).slice(0, askedHostCount);
  const notes = await Promise.all(asked.map(({ facts }) =>
    new HostCopies(config, facts, noteMsMax).describe().then(({ note }) => note ?? [], () => [])));
  return notes.flat().toSorted((a, b) => b.newest.takenAtMs - a.newest.takenAtMs)[0] ?? null;
}
