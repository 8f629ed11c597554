/**
 * A host's certificate is stolen and revoked by one command: the members of the ledger, also one
 * that was away, other hosts and the control side let nobody in with it any more.
 */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterEach, expect, test } from 'vitest';
import type { Identity } from '../../contracts/identity.ts';
import { LedgerProcesses } from '../../lab/histories/ledger-processes.ts';
import { openLedger } from '../../client/ledger/client.ts';
import { followRevocations } from '../../client/ledger/revocation-feed.ts';
import { openRevocationList, packRevocations } from '../../lib/pki/revocation.ts';
import { connectTls } from '../../lib/pki/tls.ts';
import { serveTls } from '../../lib/rpc/tls-server.ts';
import { asHost, control, hostA, hostB, silent } from '../support/ledger-fixtures.ts';

const run = promisify(execFile);
const cli = new URL('../../cli/main.ts', import.meta.url).pathname;
/** What the project promises, from the moment that a revocation is published. */
const refusedMsMax = 10_000;
const ids = [1, 2, 3];
const operator: Identity = { role: 'operator', name: 'ada' };
const stolen = asHost(hostA);
let ledgers: LedgerProcesses;
const open: (() => void | Promise<void>)[] = [];
afterEach(async () => {
  for (const close of open.splice(0)) await close();
  await ledgers.end();
});

/** The command of an operator whose machine holds the authority. */
async function novacron(...argv: readonly string[]): Promise<Record<string, unknown>> {
  const { tls } = await ledgers.credentialsOf(operator);
  const { certPath, keyPath, caPath } = tls;
  const config = join(ledgers.dir, 'operator.json');
  const [first, ...others] = ledgers.places;
  await writeFile(config, JSON.stringify({
    version: 1, temporal: { address: '127.0.0.1:1', namespace: 'default', tls: null, uiUrl: null },
    payloadKeysPath: null, ledger: { ...first, others }, tls: { certPath, keyPath, caPath },
    revokedPath: join(ledgers.dir, 'ca/revoked.json'), certificatesDir: 'ca', hosts: {},
  }));
  const { stdout } = await run(process.execPath, [cli, ...argv, '--json', '--config', config]);
  return JSON.parse(stdout.trimEnd().split('\n').at(-1) ?? '');
}

/** A port for hosts that obeys what its owner hears from the ledger, as runners do. */
async function doorOf(identity: Identity): Promise<number> {
  const { tls, revoked } = await ledgers.credentialsOf(identity);
  const ledger = await ledgers.clientOf(identity);
  open.push(followRevocations({ ledger, revoked, log: silent }));
  const server = await serveTls({ address: '127.0.0.1', port: 0, tls, revoked, logger: silent,
    expected: [{ role: 'host' }], serve: (socket) => void socket.write('welcome') });
  open.push(server.close);
  return server.port;
}

/** Whoever stole a certificate heeds no list: its own never changes. */
async function isLetIn(identity: Identity, port: number): Promise<boolean> {
  const { tls: material, revoked } = await ledgers.credentialsOf(identity);
  const socket = await connectTls({ host: '127.0.0.1', port, material, revoked,
    expected: [{ role: 'host' }, { role: 'control' }] });
  const answer = await new Promise<boolean>((resolve) => {
    socket.once('data', () => resolve(true)).once('close', () => resolve(false));
  });
  socket.destroy();
  return answer;
}
async function isHeard(identity: Identity): Promise<boolean> {
  const [first, ...others] = ledgers.places;
  try {
    const ledger = await openLedger({
      address: '', port: 0, ...first, others, ...await ledgers.credentialsOf(identity) });
    return await ledger.listHosts().then(() => true).finally(() => ledger.close());
  } catch {
    return false;
  }
}
/** Whether a ledger has it on its disk; `folder` is its stateDir. */
async function knows(folder: string, serial: string): Promise<boolean> {
  const path = join(ledgers.dir, folder, 'revoked.json');
  return existsSync(path) && openRevocationList(
    { path, caPath: join(ledgers.dir, 'ca/ca.pem') }).isRevoked(serial);
}

test('a stolen certificate is refused everywhere within ten seconds, and after restarts', async () => {
  ledgers = await LedgerProcesses.prepare(ids);
  for (const id of ids) await ledgers.configure(id, ids);
  await Promise.all(ids.map((id) => ledgers.start(id)));
  const atHost = await doorOf(asHost(hostB));
  const atControl = await doorOf(control);
  await expect.poll(() => isHeard(stolen), { timeout: 20_000 }).toBe(true);
  for (const port of [atHost, atControl]) expect(await isLetIn(stolen, port)).toBe(true);
  const decides = await ledgers.decider();
  const away = ids.find((id) => id !== decides) ?? 0;
  const present = ids.filter((id) => id !== away);
  await ledgers.kill(away);

  const { revoked, isPublished } = await novacron('cert', 'revoke', `host/${hostA}`);
  expect(isPublished).toBe(true);
  const [serial = ''] = revoked as readonly string[];
  const refusals = [
    async () => !await isHeard(stolen),
    async () => !await isLetIn(stolen, atHost),
    async () => !await isLetIn(stolen, atControl),
    ...present.map((id) => () => knows(`member-${id}`, serial)),
  ];
  await Promise.all(refusals.map((isRefused) =>
    expect.poll(isRefused, { timeout: refusedMsMax }).toBe(true)));

  expect(await knows(`member-${away}`, serial)).toBe(false);
  await ledgers.start(away);
  await expect.poll(() => knows(`member-${away}`, serial), { timeout: refusedMsMax }).toBe(true);
  // Now the one that was away has to be asked, and then all of them begin anew.
  await ledgers.kill(decides ?? 0);
  await expect.poll(() => isHeard(asHost(hostB)), { timeout: 20_000 }).toBe(true);
  expect(await isHeard(stolen)).toBe(false);
  for (const id of ids) await ledgers.kill(id);
  await Promise.all(ids.map((id) => ledgers.start(id)));
  await expect.poll(() => isHeard(asHost(hostB)), { timeout: 20_000 }).toBe(true);
  expect(await isHeard(stolen)).toBe(false);
}, 180_000);

test('an older list, one that nobody signed and one that is too large change nothing', async () => {
  ledgers = await LedgerProcesses.prepare([1]);
  await ledgers.configure(1);
  const path = join(ledgers.dir, 'ca/revoked.json');
  const older = packRevocations(await readFile(path, 'utf8'));
  await ledgers.credentialsOf(stolen);
  // No ledger runs yet: the command revokes all the same, and says what is left to do.
  const early = await novacron('cert', 'revoke', `host/${hostA}`);
  expect(early).toMatchObject({ isPublished: false,
    problem: expect.stringMatching(/^ownership\/unreachable/) as string });
  const [serial = ''] = early['revoked'] as readonly string[];
  await ledgers.start(1);
  expect(await knows('alone-1', serial)).toBe(false);
  expect(await novacron('cert', 'publish', path)).toMatchObject({ isNew: true });
  expect(await knows('alone-1', serial)).toBe(true);
  expect(await novacron('cert', 'publish', path)).toMatchObject({ isNew: false });

  const asOperator = await ledgers.clientOf(operator);
  expect(await asOperator.publishRevocations(older)).toBe(false);
  const list = JSON.parse(await readFile(path, 'utf8'));
  const forged = { ...list, issuedAtMs: list.issuedAtMs + 1, serials: [], entries: [] };
  const refused: readonly (readonly [string, RegExp])[] = [
    [packRevocations(JSON.stringify(forged)), /did not sign/],
    [packRevocations('x'.repeat(5_000_000)), /more than 4194304 bytes/],
    [packRevocations('{}'), /version/], ['garbage', /no revocation list/],
    ['x'.repeat(300_000), /limit 262144/],
  ];
  for (const [packed, why] of refused) {
    await expect(asOperator.publishRevocations(packed)).rejects.toMatchObject(
      { code: 'input/invalid', detail: expect.stringMatching(why) as string });
  }
  const host = await ledgers.clientOf(asHost(hostB));
  await expect(host.publishRevocations(older)).rejects.toMatchObject({ code: 'ownership/role' });
  expect(await host.newerRevocations(list.issuedAtMs)).toBe(null);
  expect(await knows('alone-1', serial)).toBe(true);
}, 120_000);
