/** Finds a TCP port for a listener whose port must be known before it starts. */
import { createServer } from 'node:net';

/** Linux assigns ports from 32768 on to outgoing connections, also while a listener restarts. */
const ports = { from: 10_000, count: 22_000 } as const;
/** Each process starts elsewhere, so that concurrent searches find different ports. */
let tried = process.pid * 389;

/** A port of this machine's loopback that was free a moment ago; another process may take it. */
export async function freePort(): Promise<number> {
  for (;;) {
    tried += 1;
    const port = ports.from + tried % ports.count;
    const probe = createServer();
    const isFree = await new Promise<boolean>((resolve, reject) => {
      probe.once('error', (error: NodeJS.ErrnoException) =>
        (error.code === 'EADDRINUSE' ? resolve(false) : reject(error)));
      probe.listen(port, '127.0.0.1', () => resolve(true));
    });
    if (!isFree) continue;
    await new Promise((resolve) => probe.close(resolve));
    return port;
  }
}
