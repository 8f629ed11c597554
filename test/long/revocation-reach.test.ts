/**
 * Stolen certificates are revoked by one word to the ledger: the voice of a site, the gate of a
 * volume server and the front of Temporal, each a process with a list of its own, let nobody in with them any more, and end
 * what is open. (Ledger, hosts and control workers: test/ownership/revocation.test.ts; gossip:
 * test/group/host-gossip.test.ts.)
 */
import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { copyFile, mkdir, readFile, writeFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createServer as createTlsServer } from 'node:tls';
import type { TLSSocket } from 'node:tls';
import { afterEach, expect, test } from 'vitest';
import { vmName } from '../../contracts/identity.ts';
import type { Identity, SiteName } from '../../contracts/identity.ts';
import type { SharedVolume } from '../../contracts/runner.ts';
import { logged, startNode } from '../../lab/child-process.ts';
import { LedgerProcesses } from '../../lab/histories/ledger-processes.ts';
import { SiteProcesses } from '../../lab/sites.ts';
import { volumeProgram } from '../../lab/volumes.ts';
import { openRevocationList, packRevocations, revokeCertificates } from '../../lib/pki/revocation.ts';
import { openSite } from '../../client/site-client.ts';
import { scriptPath } from '../../lib/installation.ts';
import { connectTls, serverTlsOptions } from '../../lib/pki/tls.ts';
import { freePort } from '../../runners/free-port.ts';
import { askVolumeGate } from '../../runners/gates/volume-gate.ts';

const address = '127.0.0.1';
/** What the project promises. */
const refusedMsMax = 10_000;
const host: Identity = { role: 'host', name: 'stolen' };
const control: Identity = { role: 'control', name: 'stolen' };
const vm = vmName('guarded');
const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

/** Whether a site listens to who has these papers of another one. */
async function isLetIn(sites: SiteProcesses, { as, to }: { readonly as: SiteName; readonly to: SiteName }): Promise<boolean> {
  const { tls, revokedPath } = sites.credentialsOf(as);
  const socket = await connectTls({ host: address, port: sites.credentialsOf(to).port, material: tls,
    revoked: openRevocationList({ path: revokedPath, caPath: tls.caPath }), expected: [{ role: 'site', name: to }] });
  const answer = await new Promise<boolean>((resolve) => {
    socket.on('error', () => undefined).once('data', () => resolve(true)).once('close', () => resolve(false));
  });
  socket.destroy();
  return answer;
}

/** The gate of a volume server with the program beside it; the server behind says nothing. */
async function volumeServer(ledgers: LedgerProcesses): Promise<SharedVolume> {
  const { tls } = await ledgers.credentialsOf({ role: 'volume', name: 'store' });
  const dir = join(ledgers.dir, 'volumes');
  const [config, revokedPath, socket] = ['volume.json', 'revoked.json', 'nbd.sock']
    .map((name) => join(dir, name)) as [string, string, string];
  await mkdir(dir);
  await copyFile(join(ledgers.dir, 'ca/revoked.json'), revokedPath);
  const behind = createServer(() => undefined).listen(socket);
  ends.push(() => behind.close());
  const port = await freePort();
  const { certPath, keyPath, caPath } = tls;
  await writeFile(config, JSON.stringify({
    version: 1, listen: { address, port }, stateDir: dir, ledger: ledgers.places[0],
    tls: { certPath, keyPath, caPath, revokedPath }, volumes: [{ name: 'data', vm, socket }],
  }));
  const gate = spawn(volumeProgram, ['gate', '--config', config], { stdio: ['ignore', 'pipe', 'inherit'] });
  const follower = startNode([scriptPath('runners/volume/main.ts'), '--config', config]);
  for (const child of [gate, follower] as ChildProcess[]) ends.push(() => child.kill('SIGKILL'));
  await Promise.all([logged(gate, 'ready'), logged(follower, 'ready')]);
  return { kind: 'shared', name: 'data', server: { name: 'store', address, port } };
}

/** The front of a Temporal server; in place of that one which says back what it hears. */
async function temporalFront(ledgers: LedgerProcesses): Promise<number> {
  const { tls: { certPath, keyPath, caPath } } = await ledgers.credentialsOf({ role: 'temporal', name: 'front' });
  const tls = { certPath, keyPath, caPath };
  const behind = createTlsServer({ ...serverTlsOptions(tls), ALPNProtocols: ['h2'] },
    (socket) => void socket.on('error', () => undefined).pipe(socket));
  await new Promise<void>((resolve) => { behind.listen(0, address, resolve); });
  ends.push(() => behind.close());
  const [config, revokedPath] = [join(ledgers.dir, 'front.json'), join(ledgers.dir, 'front-revoked.json')];
  await copyFile(join(ledgers.dir, 'ca/revoked.json'), revokedPath);
  const port = await freePort();
  await writeFile(config, JSON.stringify({
    version: 1, listen: { address, port }, behind: { address, port: (behind.address() as AddressInfo).port },
    tls, revokedPath, ledger: ledgers.places[0] }));
  const front = startNode([scriptPath('infra/temporal/front.ts'), '--config', config]);
  ends.push(() => front.kill('SIGKILL'));
  await logged(front, 'ready');
  return port;
}

/** Whether what is said there comes back. */
const isEchoed = (socket: TLSSocket): Promise<boolean> => new Promise((resolve) => {
  if (socket.destroyed) return resolve(false);
  const end = (): void => resolve(false);
  socket.once('close', end).once('data', () => {
    socket.off('close', end);
    resolve(true);
  }).write('hello');
});

test('sites, volume servers and the front of Temporal refuse stolen certificates within ten seconds', async () => {
  const ledgers = await LedgerProcesses.prepare([1]);
  ends.push(() => ledgers.end());
  await ledgers.configure(1);
  await ledgers.start(1);
  const authority = join(ledgers.dir, 'ca');
  const sites = await SiteProcesses.prepare(4, (index) => ({
    namespace: null, address, sitesAddress: address,
    ...(index === 0 ? { authority, ledger: ledgers.places[0]! } : {}) }));
  ends.push(() => sites.end());
  // Who may ask is decided by its machine alone.
  await sites.start('a' as SiteName);
  const [volume, frontPort] = [await volumeServer(ledgers), await temporalFront(ledgers)];

  // Whoever stole a certificate heeds no list: its own never changes.
  const [asHost, asControl] = [await ledgers.credentialsOf(host), await ledgers.credentialsOf(control)];
  const voice = { places: sites.placesOf('a' as SiteName), ...asControl };
  const isOf = (asked: Promise<unknown>): Promise<boolean> => asked.then(() => true, () => false);
  const isHeardBySite = async (): Promise<boolean> => {
    const client = await openSite(voice);
    return isOf(client.lapse('b' as SiteName)).finally(() => client.close());
  };
  const isHeardByGate = (): Promise<boolean> => isOf(askVolumeGate(
    { wish: 'look', vm, volume, epoch: 0 }, { material: asHost.tls, revoked: asHost.revoked }));
  const openFront = () => connectTls({ host: address, port: frontPort, protocol: 'h2',
    material: asControl.tls, revoked: asControl.revoked, expected: [{ role: 'temporal' }] });
  const isHeardByFront = async (): Promise<boolean> => {
    const socket = await openFront();
    return isEchoed(socket).finally(() => socket.destroy());
  };
  expect([await isHeardBySite(), await isHeardByGate(), await isHeardByFront()]).toEqual([true, true, true]);
  const worker = await openFront();
  const asked = await openSite(voice);
  const reader = await connectTls({ host: address, port: volume.server.port, protocol: 'novacron-lane/1',
    material: asHost.tls, revoked: asHost.revoked, expected: [{ role: 'volume' }], timeoutMs: 3_000 });
  const hello = `novacron-volume/1 view ${vm} data 0`;
  reader.on('error', () => undefined);
  reader.write(Buffer.concat([Buffer.of(0, hello.length), Buffer.from(hello)]));
  await new Promise((resolve) => { reader.once('data', resolve); });

  const startedAtMs = performance.now();
  const timeOf = async (isOver: () => Promise<boolean> | boolean): Promise<number> => {
    await expect.poll(isOver, { timeout: 2 * refusedMsMax, interval: 50 }).toBe(true);
    return Math.round(performance.now() - startedAtMs);
  };
  for (const { role, name } of [host, control]) {
    await revokeCertificates({ dir: authority, of: { identity: `${role}/${name}` }, reason: 'stolen', nowMs: Date.now() });
  }
  const operator = await ledgers.clientOf({ role: 'operator', name: 'ada' });
  await operator.publishRevocations(packRevocations(await readFile(join(authority, 'revoked.json'), 'utf8')));
  const [site, gate, siteOpen, gateOpen, front, frontOpen] = await Promise.all([
    timeOf(async () => !await isHeardBySite()), timeOf(async () => !await isHeardByGate()),
    timeOf(async () => !await isOf(asked.lapse('b' as SiteName))), timeOf(() => reader.destroyed),
    timeOf(async () => !await isHeardByFront()), timeOf(async () => !await isEchoed(worker))]);
  const figures = { site, siteOpen, gate, gateOpen, front, frontOpen };
  process.stdout.write(`refused after, ms: ${JSON.stringify(figures)}\n`);
  expect(Math.max(...Object.values(figures))).toBeLessThan(refusedMsMax);
  // Others go on, and the ledger tells a volume server nothing else.
  expect(await isOf(askVolumeGate({ wish: 'look', vm, volume, epoch: 0 }, {
    ...await ledgers.credentialsOf({ role: 'host', name: 'other' }).then(({ tls: material, revoked }) => ({ material, revoked })),
  }))).toBe(true);
  const store = await ledgers.clientOf({ role: 'volume', name: 'store' });
  await expect(store.listVms()).rejects.toMatchObject({ code: 'ownership/role' });
}, 120_000);

test('sites tell each other whose certificate the authority between them has revoked', async () => {
  const sites = await SiteProcesses.prepare(4);
  ends.push(() => sites.end());
  const [a, b, c] = sites.names as [SiteName, SiteName, SiteName];
  await Promise.all([a, b].map((name) => sites.start(name)));
  const thief = { as: c, to: b };
  expect(await isLetIn(sites, thief)).toBe(true);
  await revokeCertificates({ dir: sites.authority, of: { identity: `site/${c}` }, reason: 'stolen', nowMs: Date.now() });
  // One machine of one site gets the list.
  await copyFile(join(sites.authority, 'revoked.json'), sites.credentialsOf(a).revokedPath);
  await expect.poll(() => isLetIn(sites, thief), { timeout: refusedMsMax }).toBe(false);
}, 60_000);
