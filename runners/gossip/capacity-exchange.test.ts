/** What hosts believe of each other's room: whoever passes it on, only the host itself can say it. */
import { generateKeyPairSync } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { duplexPair } from 'node:stream';
import { expect, test } from 'vitest';
import type { HostCapacity } from '../../contracts/host-capacity.ts';
import { encodeFrame } from '../../lib/rpc/frames.ts';
import type { Written } from './crdt/lww-register.ts';
import { CapacityExchange } from './capacity-exchange.ts';
import { capacityLimits, capacityStatement } from './capacity-statements.ts';

const room = (coreCount: number): HostCapacity =>
  ({ memoryFreeBytes: 2 ** 33, coreCount, load: 0.25 });

/** Three hosts that know each other's keys, and those. */
function threeHosts() {
  const keys = new Map(['h1', 'h2', 'h3'].map((name) => {
    const { privateKey, publicKey } = generateKeyPairSync('ed25519');
    return [name, { privateKey, pem: publicKey.export({ type: 'spki', format: 'pem' }).toString() }] as const;
  }));
  const hostOf = (host: string): CapacityExchange => new CapacityExchange({
    host, key: keyOf(host), keyOf: (name) => keys.get(name)?.pem });
  const keyOf = (name: string): KeyObject => keys.get(name)!.privateKey;
  return { first: hostOf('h1'), second: hostOf('h2'), third: hostOf('h3'), keyOf };
}

async function meet(one: CapacityExchange, other: CapacityExchange): Promise<void> {
  const [here, there] = duplexPair();
  await Promise.all([one.meet(here, 'other'), other.meet(there, 'one')]);
}

/** Tells a host these words, one frame each, as somebody who has signed none of them. */
async function tell(host: CapacityExchange, ...deltas: unknown[][]): Promise<void> {
  const [here, there] = duplexPair();
  here.on('error', () => undefined).resume();
  for (const [at, delta] of deltas.entries()) {
    here.write(encodeFrame({ kind: 'news', log: 1, after: at, upTo: at + 1, delta }));
  }
  here.end();
  await host.meet(there, 'liar');
}

test('what a host says reaches one that it never meets, and the newest counts', async () => {
  const { first, second, third } = threeHosts();
  first.say(room(1));
  await meet(first, second);
  await meet(second, third);
  expect(third.roomOf('h1')).toMatchObject(room(1));
  first.say(room(2));
  second.say(room(7));
  await Promise.all([meet(third, first), meet(second, third)]);
  await Promise.all([meet(third, first), meet(second, third)]);
  for (const host of [first, second, third]) {
    expect([host.roomOf('h1')?.coreCount, host.roomOf('h2')?.coreCount, host.roomOf('h3')]).toEqual([2, 7, null]);
  }
}, 30_000);

test('nobody speaks for another, and what is wrong spoils nothing else', async () => {
  const { first, second, keyOf } = threeHosts();
  first.say(room(1));
  await meet(first, second);
  const nowMs = Date.now() + 1_000;
  const by = (name: string, member: string, ms = nowMs): Written =>
    capacityStatement(room(99), { timestamp: { ms, turn: 0, member }, key: keyOf(name) });
  const honest = by('h1', 'h1');
  const lies = [
    by('h2', 'h1'), { ...honest, timestamp: { ...honest.timestamp, turn: 1 } }, { ...honest, value: honest.value.replace('99', '98') },
    { ...honest, value: 'x' }, { ...honest, value: honest.value.replace(' ', '= ') }, by('h1', 'h1', nowMs - 60_000), by('h1', 'h1', nowMs + 60_000), by('h2', 'h3'), by('h2', 'h4'), 'garbage', null, { ...honest, more: 1 },
    { ...honest, value: `${honest.value}${' '.repeat(200)}` },
  ];
  await tell(second, lies);
  expect(second.roomOf('h1')).toMatchObject(room(1));
  expect([second.roomOf('h2'), second.roomOf('h3')]).toEqual([null, null]);
  await tell(second, [...lies, honest]);
  expect(second.roomOf('h1')).toMatchObject(room(99));
}, 30_000);

test('one that talks on and on is left alone', async () => {
  const { first, keyOf } = threeHosts();
  const words = Array.from({ length: 20 }, (_, turn) =>
    [capacityStatement(room(turn), { timestamp: { ms: Date.now(), turn, member: 'h2' }, key: keyOf('h2') })]);
  await tell(first, ...words);
  expect(first.roomOf('h2')?.coreCount).toBe(7);
}, 30_000);

test('all that may be known fits one frame', () => {
  const written: Written = { timestamp: { ms: Date.now(), turn: 65_535, member: 'h'.repeat(30) }, value: 'v'.repeat(capacityLimits.valueLengthMax) };
  const delta = Array.from({ length: capacityLimits.hostCountMax }, () => written);
  expect(() => encodeFrame({ kind: 'news', log: 2 ** 48, after: 2 ** 41, upTo: 2 ** 41, delta })).not.toThrow();
});
