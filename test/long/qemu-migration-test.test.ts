/**
 * QEMU's own migration-test against QEMU 10: each of its cases alone, then with every migration to
 * a socket led through a pair of relays. `NOVACRON_QEMU_CASES`, a pattern, runs only some.
 */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { createConnection, createServer } from 'node:net';
import type { Server, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runCommand } from '../../lab/command.ts';
import { hideOwnModules, writeQemuScript } from '../../lab/libvirt/qemu-script.ts';
import { buildMsMax } from '../../lab/machines/cached-folder.ts';
import { describeWith, missingPrograms, missingRoot } from '../support/lab-needs.ts';
import { buildMigrationTest } from '../support/qemu-migration-test.ts';
import { missingQemuTen } from '../support/qemu-ten.ts';
import { Relays, type RelayPair } from '../support/relays.ts';

const missing = [...missingRoot(), ...missingQemuTen(), ...missingPrograms('ninja', 'dpkg-source')];
const wanted = new RegExp(process.env['NOVACRON_QEMU_CASES'] ?? '');
const caseMsMax = 300_000;
/** They have to pass, and to pass the relay: a list of failures would be the same, too. */
const overSockets = /\/(postcopy\/|precopy\/(unix|tcp)\/|multifd\/tcp\/)/;

interface Address {
  readonly type?: string; readonly path?: string; readonly host?: string; readonly port?: string;
}
/** Of QMP's `migrate`. */
interface MigrateArguments {
  uri?: string;
  channels?: { readonly 'channel-type': string; addr: Address }[];
}

function addressOf(uri: string): Address {
  const [kind, place = '', port = ''] = uri.split(':');
  if (kind === 'unix') return { type: 'unix', path: place };
  return kind === 'tcp' ? { type: 'inet', host: place, port } : {};
}

/** Starts relays for each `migrate` that the test program asks about. */
class Detours {
  readonly pairs: RelayPair[] = [];
  readonly #servers: Server[] = [];
  readonly #relays: Relays;
  readonly #path: string;

  constructor(relays: Relays, path: string) {
    [this.#relays, this.#path] = [relays, path];
    this.#listen(path, (socket) => void this.#answer(socket));
  }

  close(): Promise<void> {
    for (const server of this.#servers) server.close();
    return this.#relays.close();
  }

  async #answer(socket: Socket): Promise<void> {
    let question = '';
    await once(socket.setEncoding('utf8').on('data', (text: string) => (question += text)), 'end');
    const asked = JSON.parse(question) as MigrateArguments;
    const main = asked.channels?.find((channel) => channel['channel-type'] === 'main');
    const path = await this.#wayTo(main?.addr ?? addressOf(asked.uri ?? ''));
    const addr = { transport: 'socket', type: 'unix' };
    if (path !== null && main !== undefined) main.addr = { ...addr, path };
    else if (path !== null) asked.uri = `unix:${path}`;
    socket.end(JSON.stringify(asked));
  }

  /** Null for files, descriptors, and port 0, at which nobody is meant to listen. */
  async #wayTo({ type, path, host = '', port }: Address): Promise<string | null> {
    if (type !== 'unix' && (type !== 'inet' || port === '0')) return null;
    const from = `${this.#path}-${this.pairs.length}`;
    const to = path ?? `${from}-tcp`;
    // A relay ends at a unix socket.
    if (type === 'inet') this.#listen(to, (near) => {
      const far = createConnection({ host, port: Number(port), allowHalfOpen: true, noDelay: true });
      near.pipe(far).on('error', () => near.destroy());
      far.pipe(near).on('error', () => far.destroy());
    });
    this.pairs.push(await this.#relays.start({ from, to }));
    return from;
  }

  #listen(path: string, serve: (socket: Socket) => void): void {
    this.#servers.push(createServer({ allowHalfOpen: true }, serve).listen(path));
  }
}

describeWith('QEMU\'s own migration-test', missing, () => {
  let dir: string;
  let relays: Relays;
  let program: string;
  let qemu: string;

  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), 'novacron-qtest-'));
    [program, qemu, relays] = await Promise.all([
      buildMigrationTest(), writeQemuScript(dir), Relays.open(join(dir, 'relays'))]);
  }, buildMsMax);
  afterAll(() => rm(dir, { recursive: true }));

  /** In a namespace of its own, so that no QEMU outlives a case that fails. */
  const run = (words: readonly string[], more = {}): Promise<string> => runCommand(
    ['unshare', '--pid', '--kill-child', '--mount-proc', 'sh', '-c', `${hideOwnModules}; "$@"; exit`,
      '-', program, '--full', ...words],
    { timeoutMs: caseMsMax, environment: { QTEST_QEMU_BINARY: qemu, TMPDIR: dir, ...more } });

  const verdictOf = (name: string, more = {}): Promise<string> => run(['-p', name], more).then(
    (said) => (/^ok 1 \S+$/m.test(said) ? 'passed' : 'skipped'),
    (error: unknown) => {
      console.info(`${name}: ${String(error)}`);
      return 'failed';
    });

  it('has the same pass list with and without the relay', async () => {
    const names = (await run(['-l'])).match(/\/x86_64\/migration\/\S+/g) ?? [];
    const chosen = names.filter((name) => wanted.test(name));
    expect(chosen).not.toEqual([]);
    for (const [index, name] of chosen.entries()) {
      const alone = await verdictOf(name);
      const path = join(dir, `detour${index}`);
      const detours = new Detours(relays, path);
      const relayed = await verdictOf(name, { MIGRATION_DETOUR: path });
      await detours.close();
      const ends = await Promise.all(detours.pairs.map(({ ended }) => ended));
      const streamBytes = ends.reduce((sum, [source]) => sum + Number(source['streamBytes'] ?? 0), 0);
      console.info(JSON.stringify({ name, alone, relayed, relayPairs: ends.length, streamBytes }));
      expect.soft(relayed, name).toBe(alone);
      if (overSockets.test(name)) expect.soft([relayed, streamBytes > 0], name).toEqual(['passed', true]);
    }
  }, 7_200_000);
});
