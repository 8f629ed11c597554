/**
 * The server's half of a pipelined protocol, for one connection. It stops reading while too many
 * requests are in work or the client does not read its replies.
 */
import type { Duplex } from 'node:stream';
import type { Logger } from 'pino';
import { encodeFrame, onMessages } from './frames.ts';

const unsentBytesMax = 1024 * 1024;

export class Responder {
  readonly #socket: Duplex;
  readonly #logger: Logger;
  readonly #waitingForDrain: (() => void)[] = [];

  constructor(socket: Duplex, logger: Logger) {
    this.#socket = socket;
    this.#logger = logger;
  }

  /**
   * A request is in work until the promise that `handle` returns has settled. If `handle` throws or
   * rejects, the connection is closed.
   */
  serve(handle: (request: unknown) => Promise<void> | void, inWorkMax = Infinity): void {
    let inWork = 0;
    const regulate = (): void => {
      if (inWork >= inWorkMax || this.isCongested) this.#socket.pause();
      else if (this.#socket.isPaused()) this.#socket.resume();
    };
    const wake = (): void => {
      for (const resolve of this.#waitingForDrain.splice(0)) resolve();
      regulate();
    };
    const refuse = (error: Error): void => {
      this.#logger.warn({ reason: error.message }, 'connection ended: not our protocol');
      this.#socket.destroy();
    };
    this.#socket.on('drain', wake).once('close', wake);
    onMessages(this.#socket, (request) => {
      inWork += 1;
      void Promise.resolve(handle(request)).catch(refuse).then(() => {
        inWork -= 1;
        regulate();
      });
      regulate();
    }, refuse);
  }

  get isCongested(): boolean {
    return this.#socket.writableLength > unsentBytesMax && !this.#socket.destroyed;
  }

  /** Resolves when the client has read what was sent, or is gone. */
  drained(): Promise<void> {
    return new Promise((resolve) => void this.#waitingForDrain.push(resolve));
  }

  send(message: unknown): void {
    if (this.#socket.destroyed) return;
    try {
      this.#socket.write(encodeFrame(message));
    } catch (error) {
      this.#logger.error({ err: error }, 'an answer does not fit a frame');
      this.#socket.destroy();
    }
  }
}
