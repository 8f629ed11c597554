/**
 * The connection of an offline migration, a side protocol on the target's peer port.
 *
 *     source: offer                    target: send, or held if it has a complete copy
 *     source: block*, end              target: committed
 *
 * If the offer has `lanes` and the reply a `lanePort`, the disks may go by disk-lanes.ts instead.
 * Release 0.2.0 sends neither and ignores both.
 *
 * The target may reply `failed` at any time. Messages are JSON frames; a block's frame is a zero
 * byte, the file's index (u8), the offset (u48) and the data.
 */
import type { TLSSocket } from 'node:tls';
import { z } from 'zod';
import { CodedError } from '../../../contracts/failures.ts';
import type { VmEntry, TransferRecord } from '../../../contracts/ownership.ts';
import { limits, timing } from '../../../contracts/limits.ts';
import { localDisks, vmSpec } from '../../../contracts/runner.ts';
import { encodeFrame, FrameCutter, frameHeadBytes } from '../../../lib/rpc/frames.ts';
import { errorOf } from '../../../lib/rpc/wire-failure.ts';
import type { MigrationId } from '../../../contracts/identity.ts';
import type { MigrationWorld } from '../migration/ports.ts';
import { blockBytes } from './vm-files.ts';

export const offlineProtocol = 'novacron-offline-1';
const blockHeadBytes = 8;
/** Both sides are silent while the copy is paused or verified; TCP then detects a dead peer. */
const keepAliveMs = 5_000;

const message = z.discriminatedUnion('kind', [
  z.object({
    kind: z.literal('offer'), migration: z.string(), spec: vmSpec,
    fileSizes: z.array(z.int().min(0)), dataBytes: z.int().min(0), lanes: z.boolean().optional(),
  }),
  z.object({ kind: z.literal('send'), lanePort: z.int().min(1).max(65_535).optional() }),
  z.object({ kind: z.enum(['held', 'end', 'committed']) }),
  z.object({ kind: z.literal('failed'), code: z.string(), detail: z.string() }),
]);
type Message = z.infer<typeof message>;
export type Offer = Extract<Message, { kind: 'offer' }>;

interface BlockMessage {
  readonly kind: 'block';
  readonly fileIndex: number;
  readonly offset: number;
  readonly data: Buffer;
}

/** Whether `migration` is the VM's open offline migration. */
export const isOpenOffline = (entry: VmEntry | null, migration: string): entry is VmEntry =>
  entry?.phase === 'preparing' && entry.offline === true && entry.migration === migration;

/** The signed record for Quiesced and Ready. */
export const offlineRecord = (
  world: MigrationWorld, { migration, epoch, spec }: VmEntry, digest: string,
): TransferRecord => world.sign({
  version: 1, migration: migration as MigrationId, epoch, digest, missingDigest: '',
  missingPageCount: 0, ioSequence: localDisks(spec).map(() => 0),
});

async function* framesOf(socket: TLSSocket): AsyncGenerator<Buffer, undefined> {
  const cutter = new FrameCutter(
    Math.max(limits.controlFrameBytesMax, blockHeadBytes + blockBytes));
  for await (const chunk of socket) yield* cutter.push(chunk as Buffer);
}

const lost = (why: unknown): CodedError =>
  new CodedError('link/lost', why instanceof Error ? why.message : String(why), why);

function messageOf(frame: Buffer): Message {
  try {
    return message.parse(JSON.parse(frame.toString()));
  } catch (error) {
    throw new CodedError('link/refused', 'the peer sent a message that this release cannot read',
      error);
  }
}

/** Failure of every method: link/lost. `next` also has link/refused. */
export class FileLink {
  readonly peerAddress: string;
  readonly #socket: TLSSocket;
  readonly #frames: AsyncGenerator<Buffer, undefined>;

  constructor(socket: TLSSocket) {
    this.peerAddress = socket.remoteAddress ?? '';
    this.#socket = socket;
    this.#frames = framesOf(socket);
    socket.setKeepAlive(true, keepAliveMs);
    socket.on('timeout', () => socket.destroy(new Error('the peer has stopped reading')));
  }

  /** Returns the next message, or throws the failure that the peer reports. */
  async next(): Promise<Exclude<Message, { kind: 'failed' }> | BlockMessage> {
    const { value: frame } = await this.#frames.next().catch((error: unknown) => {
      throw lost(error);
    });
    if (frame === undefined) throw lost('the peer closed the connection');
    if (frame[0] === 0 && frame.length >= blockHeadBytes) {
      return {
        kind: 'block', fileIndex: frame.readUInt8(1), offset: frame.readUIntBE(2, 6),
        data: frame.subarray(blockHeadBytes),
      };
    }
    const received = messageOf(frame);
    if (received.kind === 'failed') throw errorOf(received);
    return received;
  }

  send(sent: Message): Promise<void> {
    return this.#write(encodeFrame(sent));
  }

  /** Returns the size of the frame. */
  async sendBlock({ fileIndex, offset, data }: Omit<BlockMessage, 'kind'>): Promise<number> {
    const head = Buffer.alloc(frameHeadBytes + blockHeadBytes);
    head.writeUInt32BE(blockHeadBytes + data.length);
    head.writeUInt8(fileIndex, frameHeadBytes + 1);
    head.writeUIntBE(offset, frameHeadBytes + 2, 6);
    await this.#write(Buffer.concat([head, data]));
    return head.length + data.length;
  }

  /** Sends a last message and reads on until the peer closes: a reset could overtake it. */
  async finish(last: Message): Promise<void> {
    this.#socket.end(encodeFrame(last));
    const timer = setTimeout(() => this.close(), keepAliveMs);
    while (await this.next().then(() => true, () => false));
    clearTimeout(timer);
    this.close();
  }

  close(): void {
    this.#socket.destroy();
  }

  #write(bytes: Buffer): Promise<void> {
    this.#socket.setTimeout(timing.linkAwayMsMax);
    return new Promise((resolve, reject) => {
      this.#socket.write(bytes, (error) => {
        this.#socket.setTimeout(0);
        if (error) reject(lost(error));
        else resolve();
      });
    });
  }
}
