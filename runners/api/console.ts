/**
 * Serial consoles and screens over WebSockets. An ordinary operation authorises the caller, opens
 * the console and returns a ticket, which the WebSocket then redeems once.
 */
import { randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { WebSocketServer, type WebSocket } from 'ws';
import { failureReport, type FailureReport } from '../../contracts/failures.ts';
import { statusOf } from './problem.ts';

const ticketPath = '/v1/console?ticket=';
const ticketLifeMs = 10_000;
const checkEveryMs = 10_000;
/** For a paste. */
const messageBytesMax = 64 * 1024;

interface Console {
  /** Such as `db serial`. */
  readonly name: string;
  readonly stream: Duplex;
  /** Rejects once the caller's token or session has ended. */
  readonly verify: () => Promise<unknown>;
}

function endSession(socket: WebSocket, stream: Duplex): void {
  socket.close(1008, 'The session has ended');
  stream.destroy();
}

/** Each side waits for the other, so neither a guest nor a browser can fill the server's memory. */
function relay(socket: WebSocket, { stream, verify }: Console): void {
  stream.on('data', (chunk: Buffer) => {
    stream.pause();
    socket.send(chunk, () => stream.resume());
  }).resume();
  socket.on('message', (chunk: Buffer) => {
    socket.pause();
    stream.write(chunk, () => socket.resume());
  });
  const checks = setInterval(
    () => void verify().then(() => socket.ping(), () => endSession(socket, stream)), checkEveryMs,
  ).unref();
  stream.once('close', () => socket.close(1000, 'The VM stopped or left its host'));
  socket.on('error', () => socket.terminate()).once('close', () => {
    clearInterval(checks);
    stream.destroy();
  });
}

/** Other upgrades, such as to HTTP/2, are served as ordinary requests. */
export const isConsoleRequest = ({ url = '' }: IncomingMessage): boolean =>
  url.startsWith(ticketPath);

function refuse(link: Duplex, failure: FailureReport): FailureReport {
  link.on('error', () => link.destroy()).end(
    `HTTP/1.1 ${statusOf(failure.code)} Refused\r\nContent-Type: text/plain\r\n`
    + `Connection: close\r\n\r\n${failure.detail}\n`,
    () => link.destroy());
  return failure;
}

export class Consoles {
  readonly #server = new WebSocketServer({ noServer: true, maxPayload: messageBytesMax });
  readonly #tickets = new Map<string, Console>();
  /** QEMU serves one serial client at a time, so the newest of a name ends the one before. */
  readonly #newest = new Map<string, Console & { readonly socket?: WebSocket }>();

  issueTicket(console: Console): string {
    const { name, stream } = console;
    const earlier = this.#newest.get(name);
    earlier?.socket?.close(1000, 'The console was opened in another window');
    earlier?.stream.destroy();
    this.#newest.set(name, console);
    const ticket = randomBytes(32).toString('base64url');
    this.#tickets.set(ticket, console);
    setTimeout(() => this.#tickets.has(ticket) && stream.destroy(), ticketLifeMs).unref();
    stream.once('close', () => {
      this.#tickets.delete(ticket);
      if (this.#newest.get(name)?.stream === stream) this.#newest.delete(name);
    });
    return ticket;
  }

  /** Handles the server's `upgrade` event. Returns the refusal that it sent, if any. */
  upgrade(
    request: IncomingMessage, link: Duplex, head: Buffer, publicUrl: string | null,
  ): FailureReport | null {
    const { url = '', headers: { origin, host } } = request;
    const ticket = url.slice(ticketPath.length);
    const console = this.#tickets.get(ticket);
    const isOwn = origin === undefined || URL.parse(origin)?.host === host
      || origin === URL.parse(publicUrl ?? '')?.origin;
    if (!isOwn) return refuse(link, failureReport('api/cross-site', `sent by ${origin}`));
    if (console === undefined) {
      return refuse(
        link, failureReport('api/unauthenticated', 'the ticket is unknown, used or expired'));
    }
    this.#tickets.delete(ticket);
    void this.#redeem(console, request, link, head);
    return null;
  }

  /** Closes the consoles of ended sessions without waiting for their next check. */
  async closeEnded(): Promise<void> {
    await Promise.all([...this.#newest.values()].map(({ verify, socket, stream }) =>
      verify().catch(() => socket && endSession(socket, stream))));
  }

  close(): void {
    for (const socket of this.#server.clients) socket.terminate();
    for (const { stream } of this.#newest.values()) stream.destroy();
  }

  /** The token may have been revoked since the ticket was issued. */
  async #redeem(
    console: Console, request: IncomingMessage, link: Duplex, head: Buffer,
  ): Promise<void> {
    const { name, stream, verify } = console;
    link.on('error', () => link.destroy()).once('close', () => stream.destroy());
    const isValid = await verify().then(() => true, () => false);
    this.#server.handleUpgrade(request, link, head, (socket) => {
      if (!isValid || stream.destroyed) {
        endSession(socket.on('error', () => socket.terminate()), stream);
        return;
      }
      this.#newest.set(name, { ...console, socket });
      relay(socket, console);
    });
  }
}
