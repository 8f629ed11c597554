/** What hosts say of their room by datagrams, on real sockets, with somebody on the way who wants them to believe more. */
import { generateKeyPairSync } from 'node:crypto';
import type { KeyPairKeyObjectResult } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { pino } from 'pino';
import { expect, test } from 'vitest';
import type { HostCapacity } from '../../contracts/host-capacity.ts';
import { Random } from '../../lab/sim/random.ts';
import { GossipSocket } from '../../runners/gossip/gossip-socket.ts';
import { CapacityExchange } from '../../runners/gossip/capacity-exchange.ts';

const address = '127.0.0.1';
/** A busy machine gives this the time that it has left. */
const patience = { timeout: 30_000 };
const log = pino({ level: 'silent' });
const seed = Math.floor(Math.random() * 2 ** 32);
console.log(`room-datagrams.test.ts: seed ${seed}`);
const random = new Random(seed);
const room = (coreCount: number): HostCapacity =>
  ({ memoryFreeBytes: 2 ** 33, coreCount, load: 0.25 });

test('spoilt, truncated, forged and repeated datagrams change nothing, nor does a flood of them for long', async () => {
  const [h1, h2, liar] = [generateKeyPairSync('ed25519'), generateKeyPairSync('ed25519'), generateKeyPairSync('ed25519')];
  const pemOf = ({ publicKey }: KeyPairKeyObjectResult): string => publicKey.export({ type: 'spki', format: 'pem' }).toString();
  const exchange = (host: string, key: KeyPairKeyObjectResult): CapacityExchange => new CapacityExchange({
    host, key: key.privateKey, keyOf: (name) => (name === 'h1' ? pemOf(h1) : undefined) });
  const [speaker, hearer, forger] = [exchange('h1', h1), exchange('h2', h2), exchange('h1', liar)];
  const listen = { address, port: 0 };
  const from = await GossipSocket.open({ signingKey: h1.privateKey, listen, log });
  const to = await GossipSocket.open({ signingKey: h2.privateKey, listen, log,
    onPayload: (words) => void hearer.hearDatagram(words) });
  // All that h1 says comes here first.
  const between = createSocket('udp4');
  between.bind({ address, port: 0 });
  await once(between, 'listening');
  from.know([{ name: 'h2', address, port: between.address().port, publicKeyPem: pemOf(h2) }]);
  const caught = async (words: Buffer): Promise<Buffer> => {
    from.tell(words, 1);
    for (;;) {
      const [datagram] = await once(between, 'message') as [Buffer];
      if (datagram.includes(words)) return datagram;
    }
  };
  const send = (datagram: Buffer): void => between.send(datagram, to.port, address);
  const known = (): number | null => hearer.roomOf('h1')?.coreCount ?? null;
  try {
    const first = await caught(speaker.say(room(1)));
    const second = await caught(speaker.say(room(2)));
    const forged = await caught(forger.say(room(99), Date.now() + 1_000));
    send(forged);
    for (let tries = 0; tries < 100; tries += 1) {
      send(second.subarray(0, random.below(second.length)));
      const spoilt = Buffer.from(second);
      const at = random.below(spoilt.length);
      spoilt[at] = spoilt[at]! ^ (1 << random.below(8));
      send(spoilt);
      await sleep(10);
    }
    expect(known()).toBeNull();
    expect([hearer.counts.news, hearer.counts.refused > 50]).toEqual([0, true]);
    send(second);
    await expect.poll(known, patience).toBe(2);
    for (let tries = 0; tries < 1_000; tries += 1) send(random.pick([first, forged, second.subarray(1)]));
    await sleep(500);
    expect(known()).toBe(2);
    const third = await caught(speaker.say(room(3)));
    await expect.poll(() => {
      send(third);
      return known();
    }, patience).toBe(3);
  } finally {
    between.close();
    await Promise.all([from.close(), to.close()]);
  }
}, 90_000);
