/** An NBD client that only writes. It takes the place of QEMU's mirror job for a stopped VM. */
import { connect, type Socket } from 'node:net';
import { CodedError } from '../../../contracts/failures.ts';

const greetingBytes = 18;
/** The client's flags (fixed newstyle), then NBD_OPT_GO (7) for the default export. */
const handshake = Buffer.concat([
  Buffer.of(0, 0, 0, 1),
  Buffer.from('IHAVEOPT'), Buffer.of(0, 0, 0, 7, 0, 0, 0, 6), Buffer.alloc(6),
]);
const optionReply = { bytes: 20, ack: 1, info: 3, dataBytesMax: 65_536 } as const;
const request = { bytes: 28, magic: 0x2560_9513, write: 1 } as const;
const reply = { bytes: 16, noSpace: 28 } as const;
/** With blocks of 256 KiB, this fills 2.5 Gbit/s at a round trip of 100 ms. */
const unansweredMax = 128;

/** Call one method at a time. Failures: link/lost, disk/full, disk/mirror. */
export class NbdWriter {
  readonly #socket: Socket;
  readonly #chunks: AsyncIterator<Buffer, undefined>;
  #received = Buffer.alloc(0);
  #sentCount = 0;
  #answeredCount = 0;

  constructor(socketPath: string) {
    // The next read reports a broken connection.
    this.#socket = connect(socketPath).on('error', () => undefined);
    this.#chunks = this.#socket[Symbol.asyncIterator]();
  }

  async open(): Promise<void> {
    await this.#read(greetingBytes);
    this.#socket.write(handshake);
    for (;;) {
      const head = await this.#read(optionReply.bytes);
      const [kind, bytes] = [head.readUInt32BE(12), head.readUInt32BE(16)];
      if (bytes > optionReply.dataBytesMax) {
        throw new CodedError('disk/mirror',
          `qemu-nbd: a reply of ${bytes} bytes, limit ${optionReply.dataBytesMax}`);
      }
      const text = (await this.#read(bytes)).toString();
      if (kind === optionReply.ack) return;
      if (kind !== optionReply.info) throw new CodedError('disk/mirror', `qemu-nbd: ${text}`);
    }
  }

  /** Resolves when the socket has taken the data, so that little is under way at a pause. */
  async write(offset: number, data: Buffer): Promise<void> {
    this.#sentCount += 1;
    const head = Buffer.alloc(request.bytes);
    head.writeUInt32BE(request.magic, 0);
    head.writeUInt16BE(request.write, 6);
    head.writeBigUInt64BE(BigInt(this.#sentCount), 8);
    head.writeBigUInt64BE(BigInt(offset), 16);
    head.writeUInt32BE(data.length, 24);
    this.#socket.write(head);
    const error = await new Promise((resolve) => void this.#socket.write(data, resolve));
    await this.drain(error ? 0 : unansweredMax);
  }

  /** Waits until the server has confirmed all writes but `leftCount`. */
  async drain(leftCount = 0): Promise<void> {
    for (; this.#sentCount - this.#answeredCount > leftCount; this.#answeredCount += 1) {
      const errno = (await this.#read(reply.bytes)).readUInt32BE(4);
      if (errno === 0) continue;
      throw new CodedError(errno === reply.noSpace ? 'disk/full' : 'disk/mirror',
        `the target could not write a disk (error number ${errno})`);
    }
  }

  close(): void {
    this.#socket.destroy();
  }

  async #read(bytes: number): Promise<Buffer> {
    while (this.#received.length < bytes) {
      const chunk = await this.#chunks.next().then(({ value }) => value, () => undefined);
      if (chunk === undefined) throw new CodedError('link/lost', 'the lane of a disk has ended');
      this.#received = Buffer.concat([this.#received, chunk]);
    }
    const taken = this.#received.subarray(0, bytes);
    this.#received = this.#received.subarray(bytes);
    return taken;
  }
}
