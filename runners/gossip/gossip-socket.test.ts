/** Members on real sockets, ten times as fast as they live; datagrams pass a relay that loses and spoils them. */
import { generateKeyPairSync } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { createSocket } from 'node:dgram';
import type { Socket } from 'node:dgram';
import { once } from 'node:events';
import { pino } from 'pino';
import { afterEach, expect, test } from 'vitest';
import { freePort } from '../free-port.ts';
import { GossipSocket } from './gossip-socket.ts';
import type { KnownRunner } from './gossip-socket.ts';

const address = '127.0.0.1';
const speed = 10;
const log = pino({ level: 'silent' });
/** A busy machine gives these the time that it has left. */
const patience = { timeout: 15_000, interval: 10 };

interface Runner {
  readonly name: string;
  readonly signingKey: KeyObject;
  known: KnownRunner;
  member: GossipSocket | null;
}
let runners: Runner[] = [];
const relays: Socket[] = [];
/** What becomes of a datagram on its way; null: it is lost. */
let fate: (datagram: Buffer) => Buffer | null = (datagram) => datagram;
let lateMs = 0;
afterEach(async () => {
  for (const { member } of runners) await member?.close();
  for (const relay of relays.splice(0)) relay.close();
  runners = [];
  fate = (datagram) => datagram;
  lateMs = 0;
});

const pemOf = (key: KeyObject): string => key.export({ type: 'spki', format: 'pem' }).toString();
const open = (signingKey: KeyObject, port: number): Promise<GossipSocket> => GossipSocket.open({
  signingKey, log, listen: { address, port }, nowMs: () => performance.now() * speed, everyMs: 100 / speed,
  timeMs: () => Date.now() * speed,
});

/** A runner whom others reach by a relay only. */
async function start(name: string): Promise<Runner> {
  const { privateKey: signingKey, publicKey } = generateKeyPairSync('ed25519');
  const member = await open(signingKey, await freePort());
  const relay = createSocket('udp4');
  relay.bind({ address, port: 0 });
  await once(relay, 'listening');
  const { port } = member;
  relay.on('message', (datagram) => {
    const left = fate(datagram);
    const isOpen = (): boolean => relays.includes(relay);
    if (left !== null) setTimeout(() => { if (isOpen()) relay.send(left, port, address); }, lateMs);
  });
  relays.push(relay);
  const runner: Runner = { name, signingKey, member, known: {
    name, address, port: relay.address().port, publicKeyPem: pemOf(publicKey) } };
  runners.push(runner);
  return runner;
}
const startAll = async (...names: string[]): Promise<Runner[]> => {
  const started = [];
  for (const name of names) started.push(await start(name));
  tellAll();
  return started;
};
const tellAll = (known = runners): void => {
  for (const { member } of runners) member?.know(known.map((one) => one.known));
};
/** Who is there, as each living member has heard it. */
const heard = (): string[] => runners.filter(({ member }) => member !== null).map(({ name, member }) =>
  [name, ...(member?.members ?? []).filter(({ isUp }) => isUp).map((one) => one.name)].toSorted().join(' '));
const all = (names: string, count: number): string[] => Array.from({ length: count }, () => names);

test('with every tenth datagram lost they find each other, miss who dies and hear of its next life', async () => {
  let number = 0;
  fate = (datagram) => ((number += 1) % 10 === 0 ? null : datagram);
  const [, second] = await startAll('h1', 'h2', 'h3', 'h4', 'h5');
  await expect.poll(heard, patience).toEqual(all('h1 h2 h3 h4 h5', 5));

  const { port } = second!.member!;
  await second!.member!.close();
  second!.member = null;
  const diedAtMs = performance.now();
  await expect.poll(heard, patience).toEqual(all('h1 h3 h4 h5', 4));
  const missedMs = performance.now() - diedAtMs;

  second!.member = await open(second!.signingKey, port);
  const backAtMs = performance.now();
  tellAll();
  await expect.poll(heard, patience).toEqual(all('h1 h2 h3 h4 h5', 5));
  process.stdout.write(`of five, one in ten datagrams lost: missed by all after ${(missedMs * speed / 1_000).toFixed(1)} s, `
    + `back after ${((performance.now() - backAtMs) * speed / 1_000).toFixed(1)} s\n`);
}, 60_000);

test('a stranger, garbage and spoilt datagrams are not heard; who joins, leaves or has a new key is known as that', async () => {
  const [first, second] = await startAll('h1', 'h2');
  await expect.poll(heard, patience).toEqual(all('h1 h2', 2));

  // It knows all of them; the ledger does not know it.
  const stranger = await start('h3');
  stranger.member!.know(runners.map(({ known }) => known));
  const flood = createSocket('udp4');
  for (let count = 0; count < 3_000; count += 1) flood.send(Buffer.alloc(count % 1_500, 1), first!.known.port, address);
  await new Promise((resolve) => { setTimeout(resolve, 1_500); });
  flood.close();
  await expect.poll(heard, patience).toEqual(['h1 h2', 'h1 h2', 'h3']);

  tellAll();
  await expect.poll(heard, patience).toEqual(all('h1 h2 h3', 3));
  // It starts again with a new key: nobody hears it before the ledger has that.
  const renewed = generateKeyPairSync('ed25519');
  const { port } = stranger.member!;
  await stranger.member!.close();
  stranger.member = await open(renewed.privateKey, port);
  tellAll();
  await expect.poll(heard, patience).toEqual(['h1 h2', 'h1 h2', 'h3']);
  stranger.known = { ...stranger.known, publicKeyPem: pemOf(renewed.publicKey) };
  tellAll();
  await expect.poll(heard, patience).toEqual(all('h1 h2 h3', 3));
  tellAll([first!, second!]);
  await expect.poll(() => heard().slice(0, 2), patience).toEqual(all('h1 h2', 2));

  fate = (datagram) => Buffer.concat([datagram.subarray(0, -1), Buffer.of(datagram.at(-1)! ^ 1)]);
  await expect.poll(() => heard().slice(0, 2), patience).toEqual(['h1', 'h2']);
  fate = (datagram) => datagram;
  await expect.poll(() => heard().slice(0, 2), patience).toEqual(all('h1 h2', 2));
}, 60_000);

test('after a time in which every answer came too late, they still miss who dies', async () => {
  const [, second] = await startAll('h1', 'h2', 'h3');
  await expect.poll(heard, patience).toEqual(all('h1 h2 h3', 3));
  // A refutation takes longer than a suspicion lasts, so all are declared down and rejoin repeatedly.
  lateMs = 2_500 / speed;
  await expect.poll(heard, patience).not.toEqual(all('h1 h2 h3', 3));
  await new Promise((resolve) => { setTimeout(resolve, 6_000); });
  lateMs = 0;
  await expect.poll(heard, patience).toEqual(all('h1 h2 h3', 3));
  await second!.member!.close();
  second!.member = null;
  await expect.poll(heard, patience).toEqual(all('h1 h3', 2));
}, 60_000);
