/** Ledgers and members of one as real processes on this machine, each with ports of its own. */
import { execFile } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { constants, copyFile, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Identity } from '../../contracts/identity.ts';
import type { LedgerKeeping } from '../../contracts/ledger-group.ts';
import type { Ledger } from '../../contracts/ownership.ts';
import { createAuthority, issueCertificate } from '../../lib/pki/certificates.ts';
import { connectLedger } from '../../client/ledger/client.ts';
import { scriptPath } from '../../lib/installation.ts';
import type { TlsMaterial } from '../../lib/pki/certificates.ts';
import { createRevocationList, openRevocationList } from '../../lib/pki/revocation.ts';
import type { RevocationList } from '../../lib/pki/revocation.ts';
import { freePort } from '../../runners/free-port.ts';
import { killed, logged, startNode } from '../child-process.ts';
import { MemberLinks } from './member-links.ts';

const main = scriptPath('runners/ledger/main.ts');
const address = '127.0.0.1';

export interface LedgerProcessesOptions {
  /** A module that every process loads first. */
  readonly preload?: string | null;
  /** Where their folder is made; the system's place for such things when not given. */
  readonly parent?: string;
  /** Members reach each other without a relay: quicker, and can't be cut off. */
  readonly isDirect?: boolean;
}

/** By the number of the ledger or member. */
type Ports = ReadonlyMap<number, { readonly clients: number; readonly members: number }>;

export class LedgerProcesses {
  readonly dir: string;
  readonly links = new MemberLinks();
  readonly #ports: Ports;
  readonly #options: LedgerProcessesOptions;
  readonly #running = new Map<number, ChildProcess>();
  readonly #clients: Ledger[] = [];
  readonly #issued = new Map<string, ReturnType<typeof issueCertificate>>();

  private constructor(dir: string, ports: Ports, options: LedgerProcessesOptions) {
    this.dir = dir;
    this.#ports = ports;
    this.#options = options;
  }

  /** Credentials and ports; nothing runs yet. */
  static async prepare(
    ids: readonly number[], options: LedgerProcessesOptions = {},
  ): Promise<LedgerProcesses> {
    const dir = await mkdtemp(join(options.parent ?? tmpdir(), 'novacron-ledgers-'));
    await createAuthority({ dir: join(dir, 'ca'), nowMs: Date.now() });
    await createRevocationList({ dir: join(dir, 'ca'), nowMs: Date.now() });
    const ports = new Map<number, { clients: number; members: number }>();
    for (const id of ids) ports.set(id, { clients: await freePort(), members: await freePort() });
    return new LedgerProcesses(dir, ports, options);
  }

  /** Once each: a second certificate would take the place of one that is being read. */
  #issue(identity: Identity): ReturnType<typeof issueCertificate> {
    const name = `${identity.role}/${identity.name}`;
    const issued = this.#issued.get(name) ?? issueCertificate({
      dir: join(this.dir, 'ca'), identity, addresses: [], nowMs: Date.now(), outDir: this.dir });
    this.#issued.set(name, issued);
    return issued;
  }

  /** Each has a copy of the revocation list, as on machines of their own. */
  async #listOf({ role, name }: Identity): Promise<string> {
    const path = join(this.dir, `revoked-${role}-${name}.json`);
    await copyFile(join(this.dir, 'ca/revoked.json'), path, constants.COPYFILE_EXCL)
      .catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'EEXIST') throw error;
      });
    return path;
  }

  /** What somebody needs to speak with others. */
  async credentialsOf(identity: Identity): Promise<{
    readonly tls: TlsMaterial; readonly revoked: RevocationList;
  }> {
    const tls = await this.#issue(identity);
    const path = await this.#listOf(identity);
    return { tls, revoked: openRevocationList({ path, caPath: tls.caPath }) };
  }

  /** Where clients find who decides. */
  get places(): readonly { readonly address: string; readonly port: number }[] {
    return [...this.#ports.values()].map(({ clients: port }) => ({ address, port }));
  }

  /** Without `founders` the ledger is alone. */
  async configure(id: number, founders?: readonly number[]): Promise<void> {
    const name = `ledger-${id}`;
    const identity: Identity = { role: 'ledger', name };
    const { certPath, keyPath, caPath } = await this.#issue(identity);
    const members = await Promise.all([...this.#ports].map(async ([other, { members: port }]) => ({
      id: other, name: `ledger-${other}`, address,
      port: other === id || this.#options.isDirect === true
        ? port : await this.links.between(id, other, port),
    })));
    const ports = this.#ports.get(id);
    await writeFile(join(this.dir, `${id}.json`), JSON.stringify({
      version: 1, profile: 'lab', metrics: null, listen: { address, port: ports?.clients },
      stateDir: join(this.dir, founders === undefined ? `alone-${id}` : `member-${id}`),
      tls: { certPath, keyPath, caPath }, revokedPath: await this.#listOf(identity),
      group: founders === undefined ? null
        : { id, members, founders, listen: { address, port: ports?.members } },
    }));
  }

  get pids(): readonly number[] {
    return [...this.#running.values()].flatMap(({ pid }) => (pid === undefined ? [] : [pid]));
  }

  async start(id: number): Promise<void> {
    const { preload = null } = this.#options;
    const before = preload === null ? [] : ['--import', preload];
    const config = join(this.dir, `${id}.json`);
    const child = startNode([...before, main, '--config', config]);
    this.#running.set(id, child);
    await logged(child, 'ready');
  }

  async kill(id: number): Promise<void> {
    const child = this.#running.get(id);
    if (child === undefined) throw new Error(`ledger ${id} does not run`);
    await killed(child);
  }

  /** Stops a process where it is, or lets it go on. */
  signal(id: number, signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.#running.get(id)?.kill(signal);
  }

  /** Runs a tool of the ledger's program; answers exit code and output. */
  tool(id: number, ...words: readonly string[]): Promise<{ code: number; output: string }> {
    const [command = '', ...more] = words;
    const argv = [main, command, '--config', join(this.dir, `${id}.json`), ...more];
    return new Promise((resolve) => {
      execFile(process.execPath, argv, (error, stdout, stderr) => {
        const code = typeof error?.code === 'number' ? error.code : 0;
        resolve({ code, output: stdout + stderr });
      });
    });
  }

  /** Who decides: only that one listens to clients. */
  async decider(): Promise<number | null> {
    for (const [id, { clients: port }] of this.#ports) {
      const listens = await new Promise<boolean>((resolve) => {
        const socket = connect(port, address, () => resolve(true));
        socket.once('error', () => resolve(false));
        socket.once('connect', () => socket.destroy());
      });
      if (listens) return id;
    }
    return null;
  }

  async clientOf(
    identity: Identity, requestTimeoutMs = 3_000,
  ): Promise<Ledger & LedgerKeeping> {
    const { tls, revoked } = await this.credentialsOf(identity);
    const [first, ...others] = this.places;
    const client = connectLedger({
      address, port: 0, ...first, others, tls, revoked, requestTimeoutMs });
    this.#clients.push(client);
    return client;
  }

  async end(): Promise<void> {
    for (const client of this.#clients) await client.close();
    for (const child of this.#running.values()) child.kill('SIGKILL');
    this.links.close();
    await rm(this.dir, { recursive: true, force: true });
  }
}
