/** Pairs of `novacron-relay` between two hosts that are both this machine. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { relayProgram } from '../../lab/bench/engines/relay.ts';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { freePort } from '../../runners/free-port.ts';

/** The last line of JSON of one end. */
export type RelayFigures = Readonly<Record<string, unknown>>;

interface RelayEnd {
  readonly ended: Promise<RelayFigures>;
  kill(): Promise<unknown>;
}

export interface RelayPair {
  /** Of the source's end and of the target's. */
  readonly ended: Promise<readonly [RelayFigures, RelayFigures]>;
  /** kill -9 of both. */
  kill(): Promise<unknown>;
}

export class Relays {
  command: readonly [string, ...string[]] = [relayProgram];
  readonly #dir: string;
  readonly #ends: RelayEnd[] = [];

  private constructor(dir: string) {
    this.#dir = dir;
  }

  /** Issues the certificates of both hosts into `dir`. */
  static async open(dir: string): Promise<Relays> {
    const nowMs = Date.now();
    await mkdir(dir, { recursive: true });
    await createAuthority({ dir, nowMs });
    for (const name of ['h1', 'h2']) {
      const { certPath, keyPath, caPath } = await issueCertificate({
        dir, identity: { role: 'host', name }, addresses: [], nowMs });
      const tls = { certPath, keyPath, caPath };
      await writeFile(join(dir, `${name}.json`), JSON.stringify({ tls }));
    }
    return new Relays(dir);
  }

  /** What connects to the socket `from` is carried to the socket `to`. */
  async start({ from, to, sourceWords = [] }: {
    readonly from: string; readonly to: string; readonly sourceWords?: readonly string[];
  }): Promise<RelayPair> {
    const port = await freePort();
    const target = await this.startTarget(to, port);
    const source = await this.startSource(from, port, sourceWords);
    const ended = Promise.all([source.ended, target.ended]);
    return { ended, kill: () => Promise.all([source.kill(), target.kill()]) };
  }

  startSource(socket: string, port: number, words: readonly string[] = []): Promise<RelayEnd> {
    return this.#startEnd(
      'h1', ['source', '--socket', socket, '--to', `h2=127.0.0.1:${port}`, ...words]);
  }

  startTarget(socket: string, port: number): Promise<RelayEnd> {
    return this.#startEnd(
      'h2', ['target', '--socket', socket, '--from', 'h1', '--listen', `127.0.0.1:${port}`]);
  }

  /** Kills those that have not ended. */
  async close(): Promise<void> {
    await Promise.all(this.#ends.splice(0).map((end) => end.kill()));
  }

  async #startEnd(host: string, words: readonly string[]): Promise<RelayEnd> {
    const all = [...words, '--host', join(this.#dir, `${host}.json`), '--json'];
    const child = spawn(this.command[0], [...this.command.slice(1), ...all], { stdio: ['ignore', 'pipe', 'inherit'] });
    const lines = createInterface({ input: child.stdout });
    let last: RelayFigures = {};
    lines.on('line', (line) => { last = JSON.parse(line) as RelayFigures; });
    const ended = once(child, 'close').then(() => last);
    await Promise.race([once(lines, 'line'), ended]);
    if (child.exitCode !== null) throw new Error(`novacron-relay ${words.join(' ')} did not start`);
    const end = {
      ended,
      kill: () => {
        child.kill('SIGKILL');
        return ended;
      },
    };
    this.#ends.push(end);
    return end;
  }
}
