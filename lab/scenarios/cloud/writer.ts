/**
 * A client of a guest's Redis: `node writer.ts ADDRESS PORT ACKNOWLEDGED`. It reports how many of
 * the numbers 1 to ACKNOWLEDGED are missing, then writes further ones until the connection ends.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from '@redis/client';
import { retryOnError } from '../../../lib/poll.ts';

const [host = '', port = '', given = ''] = process.argv.slice(2);
const report = (fields: object): void => void process.stdout.write(`${JSON.stringify(fields)}\n`);

const { redis, stored } = await retryOnError(async () => {
  const client = createClient({ socket: { host, port: Number(port), reconnectStrategy: false } });
  await client.on('error', () => undefined).connect();
  return { redis: client, stored: new Set(await client.sMembers('numbers')) };
}, { timeoutMs: 900_000, intervalMs: 500 });
report({ missing: Array.from({ length: Number(given) }, (_, index) => String(index + 1))
  .filter((number) => !stored.has(number)).length });
try {
  for (let next = Number(given) + 1; ; next += 1) {
    await redis.sAdd('numbers', String(next));
    report({ acknowledged: next });
    await sleep(250);
  }
} catch {
  // The guest has shut down.
  process.exit(0);
}
