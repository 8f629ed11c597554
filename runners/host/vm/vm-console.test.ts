import { once } from 'node:events';
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { connectWithoutLink } from './vm-console.ts';

it('connects to a socket, but not through a link to it', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'novacron-console-'));
  const [path, link] = [join(folder, 'own.sock'), join(folder, 'link.sock')];
  const server = createServer((socket) => socket.end('hello')).listen(path);
  onTestFinished(() => server.close() && rmSync(folder, { recursive: true }));
  await once(server, 'listening');
  symlinkSync(path, link);
  expect(await text(await connectWithoutLink(path))).toBe('hello');
  await expect(connectWithoutLink(link)).rejects.toThrow('is not a socket');
});
