/** A real gate and NBD server on loopback, which tests use through real links and qemu-io. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TLSSocket } from 'node:tls';
import { expect, onTestFinished } from 'vitest';
import type { Identity } from '../../contracts/identity.ts';
import type { SharedVolume, VmSpec } from '../../contracts/runner.ts';
import { killed, logged, startNode } from '../../lab/child-process.ts';
import { storageCommand, volumeProgram } from '../../lab/volumes.ts';
import { scriptPath } from '../../lib/installation.ts';
import { openRevocationList } from '../../lib/pki/revocation.ts';
import { connectTls, type TlsMaterial } from '../../lib/pki/tls.ts';
import type { VolumeCredentials } from '../../runners/gates/volume-gate.ts';
import { VolumeGates } from '../../runners/gates/volume-gates.ts';
import { freePort } from '../../runners/free-port.ts';
import { silent, vm } from './ledger-fixtures.ts';

export const store: Identity = { role: 'volume', name: 'store' };
const address = '127.0.0.1';
const sizeBytes = 1 << 20;

interface BenchOptions {
  readonly files: (identity: Identity) => TlsMaterial;
  readonly revokedPath: string;
  /** The `ledger` key of the server's configuration. */
  readonly ledger: object;
}

/** Serves the volume `data` of the fixtures' VM, and `other` of another VM, until the test ends. */
export class VolumeBench {
  readonly folder = mkdtempSync(join(tmpdir(), 'volume-bench-'));
  readonly volume: SharedVolume;
  readonly disks: VmSpec['disks'];
  readonly #options: BenchOptions;
  readonly #children: ChildProcess[] = [];
  readonly #config = join(this.folder, 'gate.json');
  readonly #socket = join(this.folder, 'nbd.sock');
  #gate: ChildProcess | null = null;

  private constructor(options: BenchOptions, port: number) {
    this.#options = options;
    this.volume = { kind: 'shared', name: 'data', server: { name: store.name, address, port } };
    this.disks = [{ name: 'data', format: 'raw', sizeBytes, sourceImage: null, volume: this.volume }];
  }

  static async start(options: BenchOptions): Promise<VolumeBench> {
    const bench = new VolumeBench(options, await freePort());
    onTestFinished(async () => {
      await Promise.all(bench.#children.map(killed));
      rmSync(bench.folder, { recursive: true });
    });
    const images = ['data', 'other'].map((name) => ({ name, path: join(bench.folder, name) }));
    for (const { path } of images) writeFileSync(path, Buffer.alloc(sizeBytes));
    bench.#spawn(storageCommand(bench.#socket, images));
    await bench.restartGate();
    await expect.poll(() => existsSync(bench.#socket), { timeout: 20_000 }).toBe(true);
    return bench;
  }

  async stopGate(): Promise<void> {
    if (this.#gate !== null) await killed(this.#gate);
  }

  async restartGate(keys: object = {}): Promise<void> {
    await this.stopGate();
    const socket = this.#socket;
    writeFileSync(this.#config, JSON.stringify({
      version: 1, listen: { address, port: this.volume.server.port }, stateDir: this.folder,
      tls: this.#tls(store), ledger: this.#options.ledger, ...keys,
      volumes: [{ name: 'data', vm, socket }, { name: 'other', vm: 'other', socket }],
    }));
    const gate = this.#spawn([volumeProgram, 'gate', '--config', this.#config]);
    this.#gate = gate;
    await logged(gate, 'ready');
  }

  async startUpdater(): Promise<void> {
    const updater = startNode([scriptPath('runners/volume/main.ts'), '--config', this.#config]);
    this.#children.push(updater);
    await logged(updater, 'ready');
  }

  credentials(identity: Identity): VolumeCredentials {
    const material = this.#tls(identity);
    return { material, revoked: openRevocationList({ path: material.revokedPath, caPath: material.caPath }) };
  }

  gates(identity: Identity): VolumeGates {
    return new VolumeGates(this.credentials(identity), silent);
  }

  /** Sends a request as release 0.2.0 does. Returns the lane if the gate admits it, else null. */
  async request(from: Identity, wish: 'open' | 'view' | 'raise', epoch = 0): Promise<TLSSocket | null> {
    const socket = await connectTls({
      ...this.credentials(from), host: address, port: this.volume.server.port,
      protocol: 'novacron-lane/1', expected: [store], timeoutMs: 10_000,
    });
    const hello = Buffer.from(`novacron-volume/1 ${wish} ${vm} data ${epoch}`);
    socket.write(Buffer.concat([Buffer.from([0, hello.length]), hello]));
    let heard = '';
    socket.on('error', () => socket.destroy());
    socket.on('data', (piece: Buffer) => { heard += piece.toString(); });
    while (!heard.includes('\n')) await once(socket, 'data');
    return heard.startsWith('ok', 1) ? socket : null;
  }

  /** Those of view, open and raise that the gate grants. */
  async rightsOf(host: Identity, epoch: number): Promise<string[]> {
    const granted: string[] = [];
    for (const wish of ['view', 'open', 'raise'] as const) {
      const lane = await this.request(host, wish, epoch);
      if (lane !== null) granted.push(wish);
      lane?.destroy();
    }
    return granted;
  }

  /** Whether a write through a link to `data` reaches the image of the export. */
  async writes(host: Identity, epoch: number, exportName = 'data'): Promise<boolean> {
    const pattern = this.#children.length;
    const stem = join(this.folder, `link-${pattern}`);
    writeFileSync(`${stem}.epoch`, `${epoch}\n`);
    writeFileSync(`${stem}.json`, JSON.stringify({
      version: 1, vm, volume: 'data', uid: process.getuid?.(), socket: `${stem}.sock`,
      server: { address, port: this.volume.server.port }, serverIdentity: 'novacron://volume/store',
      tls: this.#tls(host), epochPath: `${stem}.epoch`, recordPath: `${stem}.record`,
    }));
    this.#spawn([volumeProgram, 'link', '--config', `${stem}.json`]);
    await expect.poll(() => existsSync(`${stem}.record`), { timeout: 20_000 }).toBe(true);
    await once(this.#spawn(['qemu-io', '--image-opts', '-c', `write -P ${pattern} 0 512`,
      `driver=nbd,server.type=unix,server.path=${stem}.sock,export=${exportName}`]), 'exit');
    return readFileSync(join(this.folder, exportName))[0] === pattern;
  }

  #tls(identity: Identity): TlsMaterial & { readonly revokedPath: string } {
    const { certPath, keyPath, caPath } = this.#options.files(identity);
    return { certPath, keyPath, caPath, revokedPath: this.#options.revokedPath };
  }

  #spawn([program = '', ...args]: readonly string[]): ReturnType<typeof startNode> {
    const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'ignore'] });
    this.#children.push(child);
    return child;
  }
}
