import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { awaitAnswer, probe } from './probe.ts';

const status = {
  bootId: 'b', epoch: 1, counter: 1, selfCheckFailures: 0, pagesWritten: 0, pagesChecked: 0,
  patternBytes: 0, dataBytes: 0, running: true, dirtyRateAchievedBytesPerSecond: 0,
};
const answer = (socket: Socket) => socket.end(`${JSON.stringify(status)}\n`);

async function witness(onRequest: (socket: Socket) => unknown) {
  const server = createServer((socket) =>
    socket.on('error', () => undefined).once('data', () => onRequest(socket)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return server.address() as AddressInfo;
}

it('waits for a slow guest that a probe misses', async () => {
  const slow = await witness((socket) => setTimeout(answer, 1_200, socket));
  expect(await Promise.all([probe(slow), awaitAnswer(slow, 15_000)])).toEqual([null, status]);
});

it('connects again after a reset, and beside a connection that stays silent', async () => {
  const replies = [(socket: Socket) => socket.destroy(), () => undefined];
  const booting = await witness((socket) => (replies.shift() ?? answer)(socket));
  expect(await awaitAnswer(booting, 15_000)).toEqual(status);
});

it('reports a guest that never answers', async () => {
  expect(await awaitAnswer(await witness(() => undefined), 200)).toBeNull();
});
