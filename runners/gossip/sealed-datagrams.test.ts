import { generateKeyPairSync, randomBytes } from 'node:crypto';
import type { KeyObject } from 'node:crypto';
import { expect, test } from 'vitest';
import { GossipMember } from './member.ts';
import type { GossipCommand } from './member.ts';
import { openDatagram, sealDatagram } from './sealed-datagrams.ts';

test('a datagram is opened as it was sealed, for ten seconds, and not at all when a bit of it differs', () => {
  const [seven, eight] = [generateKeyPairSync('ed25519'), generateKeyPairSync('ed25519')];
  const keys = new Map([[7, seven.publicKey], [8, eight.publicKey]]);
  const packet = Buffer.concat([Buffer.of(0, 0, 0, 7), randomBytes(30)]);
  const seal = (key: KeyObject): Buffer => sealDatagram(packet, { key, nowMs: 50_000 });
  const open = (sealed: Buffer, nowMs = 50_000): Buffer | null =>
    openDatagram(sealed, { keyOf: (id) => keys.get(id), nowMs });
  const sealed = seal(seven.privateKey);
  expect([40_000, 50_000, 60_000].map((nowMs) => open(sealed, nowMs))).toEqual([packet, packet, packet]);
  expect([39_999, 60_001].map((nowMs) => open(sealed, nowMs))).toEqual([null, null]);
  expect(open(seal(eight.privateKey)), 'of another').toBeNull();
  for (let length = 0; length < sealed.length; length += 1) {
    expect(open(sealed.subarray(0, length))).toBeNull();
    const spoilt = Buffer.from(sealed);
    spoilt[length] = spoilt[length]! ^ (1 << (length % 8));
    expect(open(spoilt), `byte ${length}`).toBeNull();
  }
});

/** Somebody has listened for an hour, and from then on gives the answers of 2, which is dead. Who still takes it to be there? */
function believers(heard: (answer: Buffer, sentMs: number, nowMs: number) => Buffer | null): number[] {
  const ids = [1, 2, 3];
  const members = new Map(ids.map((id) => [id, new GossipMember({ id, life: 1, known: ids, seed: id })]));
  const [diesMs, endMs] = [4_000_000, 4_100_000];
  const answers = new Map<string, { readonly datagram: Buffer; readonly sentMs: number }>();
  const found = new Set<number>();
  const onTheWay: { to: number; datagram: Buffer }[] = [];
  let nowMs = 0;
  const obey = (id: number, commands: readonly GossipCommand[]): void => {
    for (const command of commands) {
      if (command.kind === 'report' && command.report.id === 2) found[command.report.kind === 'up' ? 'add' : 'delete'](id);
      if (command.kind !== 'send') continue;
      const { to, message } = command;
      onTheWay.push({ to, datagram: message });
      // Byte 18 says what it is: 1 asks, 2 answers. The next one is the number of the question.
      if (id === 2 && message[18] === 2) answers.set(`${to} ${message[19]}`, { datagram: message, sentMs: nowMs });
      const answer = nowMs >= diesMs && to === 2 && message[18] === 1 ? answers.get(`${id} ${message[19]}`) : undefined;
      const datagram = answer === undefined ? null : heard(answer.datagram, answer.sentMs, nowMs);
      if (datagram !== null) onTheWay.push({ to: id, datagram });
    }
  };
  for (; nowMs < endMs; nowMs += 100) {
    if (nowMs === diesMs) members.delete(2);
    for (const [id, member] of members) obey(id, member.tick(nowMs));
    while (onTheWay.length > 0) {
      for (const { to, datagram } of onTheWay.splice(0)) obey(to, members.get(to)?.receive(datagram, nowMs) ?? []);
    }
  }
  return [...found].toSorted();
}

test('old answers would keep a dead runner alive; with their time they do not', () => {
  const { privateKey: key, publicKey } = generateKeyPairSync('ed25519');
  expect(believers((answer) => answer)).toEqual([1, 3]);
  expect(believers((answer, sentMs, nowMs) =>
    openDatagram(sealDatagram(answer, { key, nowMs: sentMs }), { keyOf: () => publicKey, nowMs }))).toEqual([]);
}, 60_000);
