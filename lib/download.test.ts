import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { openDownload } from './download.ts';

it('follows a redirect, outlasts a server that has closed, and notices one that breaks off', async () => {
  const size = 1 << 18;
  const server = createServer(({ url }, response) => {
    if (url === '/moved' || url === '/loop') response.writeHead(302, { location: url.replace('moved', 'whole') }).end();
    else response.writeHead(url === '/none' ? 404 : 200, { 'connection': 'close', 'content-length': size }).end(Buffer.alloc(url === '/cut' ? 1 : size));
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const readSlowly = async (path: string): Promise<number> => {
    let length = 0;
    const url = new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`);
    for await (const chunk of await openDownload(url, new AbortController().signal)) length += await sleep(20, (chunk as Buffer).length);
    return length;
  };
  expect(await readSlowly('/moved')).toBe(size);
  await expect(readSlowly('/cut')).rejects.toThrow('aborted');
  await expect(readSlowly('/none')).rejects.toThrow('404');
  await expect(readSlowly('/loop')).rejects.toThrow('redirects');
});
