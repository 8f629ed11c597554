import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { pingTemporal } from './connection.ts';

it('keeps one socket to a frozen server, however often it is pinged', async () => {
  const sockets: Socket[] = [];
  const server = createServer((socket) => sockets.push(socket));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  for (let count = 0; count < 5; count += 1) {
    await expect(pingTemporal({ address, namespace: 'default', tls: null }, 100)).rejects.toThrow(/no answer/);
  }
  await expect.poll(() => sockets.length).toBe(1);
});
