/** What hosts, ledgers and sites say to each other. */
import assert from 'node:assert/strict';
import { generateKeyPairSync, hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { Readable } from 'node:stream';
import { gzipSync } from 'node:zlib';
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
  'site-state': async () => {
    const { PbftMember } = await import('../../../runners/group/pbft/engine.ts');
    const { defaultPbftSettings } = await import('../../../runners/group/pbft/limits.ts');
    const { groupVersion, messageReader } = await import('../../../runners/group/pbft/message-schema.ts');
    const { checkpointText } = await import('../../../runners/group/pbft/messages.ts');
    const { agreementText, changeVoters } = await import('../../../runners/group/pbft/voter-changes.ts');
    // Hashes stand for signatures: they are faster, and the same in every process.
    const by = (member: number, text: string) => ({ member, signature: hash('sha512', `${member} ${text}`, 'base64') });
    const quorum = (text: string) => [0, 1, 2].map((member) => by(member, text));
    const settings = { ...defaultPbftSettings, memberCount: 5, founderCount: 4 };
    const newMember = () => new PbftMember({
      self: 0, settings, entries: [],
      replicated: { execute: String, snapshot: () => 'signed', restore: (state) => assert.equal(state, 'signed') },
      signatures: { sign: String, digest: (text) => hash('sha256', text), verifies: (member, text, given) => by(member, text).signature === given },
    });
    const { base: { snapshot }, electorate: { eras } } = newMember()['member'].state;
    const [read, checkpoint, exchange] = [messageReader(settings), { sequence: 64, digest: hash('sha256', snapshot) }, { remove: 3, add: 4 }];
    const certificate = { ...checkpoint, signatures: quorum(checkpointText(checkpoint)) };
    const [lie, truth] = ['commit 0 1 a', 'commit 0 1 b'];
    return {
      refusal: (await import('../../../lib/rpc/frames.ts')).FrameError,
      seeds: [{ kind: 'state', certificate, snapshot, succession: [certificate] },
        { kind: 'agreed', ...exchange, signatures: quorum(agreementText(eras[0]!, exchange)) },
        { kind: 'quarantine', evidence: { ...by(3, lie), text: lie, against: { text: truth, signatures: quorum(truth) } } }],
      parse(input) {
        const engine = newMember();
        const { state } = engine['member'];
        if (input.includes('"state"')) {
          engine.receive(read(Buffer.concat([Buffer.of(groupVersion), input])) as never, 0);
          return state.executed > 0 && assert.equal(state.executed, checkpoint.sequence);
        }
        state.executed = 1;
        return changeVoters(engine['member'], `voters ${String(input)}`) === 'ordered'
          && assert.deepEqual(state.electorate.eras.at(-1)!.voters, [0, 1, 2, 4]);
      },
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
  'temporal-front': async () => {
    const { frame, readMessage } = await import('../../../infra/temporal/host-proxy.ts');
    const { hostRights } = await import('../../../infra/temporal/host-rights.ts');
    const api = (await import('@temporalio/proto')).default.temporal.api.workflowservice.v1 as Record<string, any>;
    const rightOf = (method: string) => hostRights.get(`/temporal.api.workflowservice.v1.WorkflowService/${method}`)!;
    const [caller, task] = [{ host: 'h1' as never, key: Buffer.alloc(32) }, api['PollActivityTaskQueueResponse']];
    const { taskToken } = task.decode(
      rightOf('PollActivityTaskQueue').response!(task.encode({ taskToken: Buffer.from('own') }).finish(), caller));
    const details = { payloads: [{ metadata: { encoding: Buffer.from('a') }, data: Buffer.from('b') }] };
    const calls = Object.entries({
      RecordActivityTaskHeartbeat: { taskToken, details }, RespondActivityTaskCanceled: { taskToken, details },
      RespondActivityTaskCompleted: { taskToken, result: details },
      RespondActivityTaskFailed: { taskToken, failure: { message: 'a', cause: { applicationFailureInfo: { details } } } },
      PollActivityTaskQueue: { namespace: 'a', taskQueue: { name: 'host-h1', kind: 1 } }, ShutdownWorker: { taskQueue: 'host-h1' },
    }).map(([method, seed]) => ({ right: rightOf(method), type: api[`${method}Request`], seed }));
    return {
      // The first byte chooses the method. The classes are those of protobufjs.
      refusal: [Error, RangeError],
      seeds: calls.flatMap(({ type, seed }, at) => {
        const message = type.encode(seed).finish() as Buffer;
        return [frame(message), frame(gzipSync(message)).fill(1, 0, 1)].map((one) => Buffer.concat([Buffer.of(at), one]));
      }),
      async parse(input) {
        const { right, type } = calls[(input[0] ?? 0) % calls.length]!;
        const passed = await readMessage(Readable.from([input.subarray(1, 4), input.subarray(4)]))
          .then((message) => message && right.request(message, caller))
          .catch((error: NodeJS.ErrnoException) => (/^(Z|ERR_ENCODING)_/.test(error.code ?? '') ? null : Promise.reject(error)));
        if (passed === null) return false;
        const { taskToken: token, taskQueue } = type.decode(passed);
        return assert(token ? String(token) === 'own' : (taskQueue.name ?? taskQueue) === 'host-h1', "another host's call is passed on");
      },
    };
  },
};
