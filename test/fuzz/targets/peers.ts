/** What hosts, ledgers and sites say to each other. */
import { generateKeyPairSync } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import type { z } from 'zod';
import { serve, valueParsers, type Targets } from '../target.ts';

const spec: unknown = JSON.parse(readFileSync(new URL('../../input/cases/spec-good.json', import.meta.url), 'utf8'));
const fits = (schema: z.ZodType) => (value: unknown): boolean => schema.safeParse(value).success;
const [version, id, vm, migration, digest] = [1, 1, 'db', 'migrate/db/r1', 'a'.repeat(64)];

export const peerTargets: Targets = {
  'control-frames': async () => {
    const { encodeFrame, FrameDecoder, FrameError } = await import('../../../lib/rpc/frames.ts');
    return {
      // The first byte says where the stream is split.
      seeds: [Buffer.concat([Buffer.of(3), encodeFrame({ version }), encodeFrame([vm])])], refusal: FrameError,
      parse(input) {
        const [decoder, at] = [new FrameDecoder(), 1 + (input[0] ?? 0)];
        return decoder.push(input.subarray(1, at)).length + decoder.push(input.subarray(at)).length > 0;
      },
    };
  },
  'control-messages': async () => {
    const ledger = await import('../../../lib/rpc/ledger-wire.ts');
    const { parseEvents } = await import('../../../runners/ownership/event-schema.ts');
    return valueParsers({
      request: [fits(ledger.clientMessage), { version, id, op: 'read-firewalls', queries: [{ vm, known: null }] }],
      reply: [ledger.parseServerMessage, { version, id, items: [], more: false }],
      events: [(value) => Array.isArray(parseEvents(value)), [{ kind: 'create', vm, host: 'h1', spec }],
        [{ kind: 'delete', vm, epoch: 1 }]],
      copy: [(await import('../../../runners/ownership/restore/copy-schema.ts')).parseCopy,
        { vm, seen: null, files: { imageStamp: 1, incarnation: null, createdAtMs: 1, isRunning: true } }],
      authority: [fits((await import('../../../lib/rpc/authority-wire.ts')).authorityRequest),
        { version, kind: 'join', id: 'a'.repeat(16), secret: 'a'.repeat(43), requestPem: '', host: 'h1' }],
      peer: [fits((await import('../../../runners/host/migration/peer-messages.ts')).peerMessage),
        { version, kind: 'hello', migration, epoch: 1, features: ['filler'] }],
      site: [(await import('../../../runners/group/sites/site-ownership.ts')).parseSiteEvent,
        { kind: 'commit', vm: 'west/db', epoch: 1, digest, quiesced: '' }],
    });
  },
  'pbft': async () => {
    const { groupVersion, messageReader } = await import('../../../runners/group/pbft/message-schema.ts');
    const [read, signature] = [messageReader({ memberCount: 4, windowSize: 8 }), `${'A'.repeat(86)}==`];
    const signed = { member: 1, signature };
    return {
      seeds: [{ kind: 'request', request: { client: 0, number: 1, operation: 'a', signature } },
        { kind: 'view-change', view: 1, stable: { sequence: 0, digest, signatures: [signed] }, prepared: [], ...signed }],
      parse: (input) => read(Buffer.concat([Buffer.of(groupVersion), input])),
      refusal: (await import('../../../lib/rpc/frames.ts')).FrameError,
    };
  },
  'gossip-capacity': async () => {
    const { openDatagram, sealDatagram } = await import('../../../runners/gossip/sealed-datagrams.ts');
    const { gossipedCapacity } = await import('../../../runners/gossip/capacity-statements.ts');
    const { privateKey: key, publicKey } = generateKeyPairSync('ed25519');
    const timestamp = { ms: 0, turn: 0, member: 'h1' };
    return {
      seeds: [sealDatagram(Buffer.alloc(8), { key, nowMs: 0 }), 'signature [1024,4,0.5]'],
      parse: (input) => openDatagram(input, { keyOf: () => publicKey, nowMs: 0 })
        ?? gossipedCapacity({ timestamp, value: String(input) }, 0),
    };
  },
  'offline-link': async () => {
    const { FileLink } = await import('../../../runners/host/offline/file-link.ts');
    const { frameHead } = await import('../../../lib/rpc/frames.ts');
    let said: Buffer;
    const path = await serve('offline', (socket) => socket.end(said));
    return {
      seeds: [{ kind: 'offer', migration, spec, fileSizes: [1], dataBytes: 1 }, { kind: 'send', lanePort: 1 }, Buffer.alloc(12)],
      parse(input) {
        said = Buffer.concat([frameHead(input.length), input]);
        const link = new FileLink(connect(path) as never);
        return link.next().finally(() => link.close());
      },
    };
  },
  'nbd-replies': async () => {
    const { NbdWriter } = await import('../../../runners/host/offline/nbd-writer.ts');
    let said: Buffer;
    const path = await serve('nbd', (socket) => socket.end(said));
    const option = '0003e889045565a900000007';
    return {
      seeds: [Buffer.concat([Buffer.from('NBDMAGICIHAVEOPT\0\x01'), Buffer.from(
        `${option}00000003000000020000${option}000000010000000067446698${'0'.repeat(23)}1`, 'hex')])],
      async parse(input) {
        said = input;
        const writer = new NbdWriter(path);
        await writer.open().then(() => writer.write(0, Buffer.of(1))).then(() => writer.drain())
          .finally(() => writer.close());
      },
    };
  },
};
