import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { answerOnce, askOnce, readMessage } from './exchange.ts';

async function connectTo(serve: (socket: Socket) => void): Promise<Socket> {
  const server = createServer(serve).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  onTestFinished(() => {
    socket.destroy();
    server.close();
  });
  return socket;
}

it('cancels the work of the server when the client is cancelled', async () => {
  const begun = Promise.withResolvers<AbortSignal>();
  const socket = await connectTo((peer) => answerOnce(peer, 60_000, (_request, gone) => {
    begun.resolve(gone);
    return once(gone, 'abort');
  }));
  const cancel = new AbortController();
  const asked = askOnce(socket, {}, cancel.signal);
  const gone = await begun.promise;
  cancel.abort();
  await expect(asked).rejects.toMatchObject({ code: 'link/lost' });
  await expect.poll(() => gone.aborted).toBe(true);
});

it('sends nothing if it was cancelled while it connected', async () => {
  const socket = await connectTo(() => {});
  await expect(askOnce(socket, {}, AbortSignal.abort())).rejects.toMatchObject({ code: 'link/lost' });
  expect(socket.bytesWritten).toBe(0);
});

it('disconnects a client that does not finish its request', async () => {
  const socket = await connectTo((peer) => answerOnce(peer, 10, async () => 'reply'));
  expect(await text(socket)).toBe('');
});

it('leaves what follows a line in the socket, and limits the line', async () => {
  const socket = await connectTo((peer) => peer.end('{"ok":true}\nlogin:\n'));
  expect(await readMessage(socket, { lineBytesMax: 20 })).toEqual({ ok: true });
  expect(await text(socket)).toBe('login:\n');
  const endless = await connectTo((peer) => peer.end('x'.repeat(21)));
  await expect(readMessage(endless, { lineBytesMax: 20 })).rejects.toThrow('over 20 bytes');
});
