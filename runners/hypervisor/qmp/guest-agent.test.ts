import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import { askGuestAgent } from './guest-agent.ts';

/** An agent whose channel still holds the end of an earlier conversation. */
async function agent(reply: (socket: Socket, command: string) => void, stale = ''): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'novacron-agent-'));
  const server = createServer((socket) => {
    socket.on('error', () => undefined).write(`${stale}{"return": 7}\n{"return": "half of a li`);
    createInterface({ input: socket }).on('error', () => undefined).on('line', (line) => {
      const { execute, arguments: { id } } = JSON.parse(line.replace('\uFFFD', ''));
      if (execute !== 'guest-sync-delimited') return reply(socket, execute);
      socket.write(Buffer.concat([Buffer.of(0xff), Buffer.from(`{"return": ${id}}\n`)]));
    });
  });
  onTestFinished(() => {
    server.close();
    rmSync(directory, { recursive: true, force: true });
  });
  const path = join(directory, 'socket');
  await new Promise<void>((resolve) => { server.listen(path, resolve); });
  return path;
}

test('skips stale replies, and gives concurrent callers their own', async () => {
  const path = await agent((socket, command) => socket.write(`{"return": "${command}"}\n`));
  expect(await Promise.all(['one', 'two'].map((command) => askGuestAgent(path, command))))
    .toEqual(['one', 'two']);
});

test.each([
  ['{"error": {"class": "GenericError", "desc": "hook failed"}}\n', /hook failed/],
  ['nonsense\n', /not JSON/],
  ['{"return": "text"}\n', /expected number/],
  ['x'.repeat(5 << 20), /too long/],
])('reports bad reply %# as vm/agent', async (text, detail) => {
  const path = await agent((socket) => socket.write(text));
  await expect(askGuestAgent(path, 'guest-fsfreeze-freeze', { reply: z.number() }))
    .rejects.toMatchObject({ code: 'vm/agent', detail: expect.stringMatching(detail) });
});

test('gives up on an agent that does not answer', async () => {
  await expect(askGuestAgent(await agent(() => undefined), 'guest-ping', { timeoutMs: 20 }))
    .rejects.toThrow(/no answer/);
});

test('gives up on a channel that is full of stale lines', async () => {
  const path = await agent((socket) => socket.write('{"return": 1}\n'), 'x\n'.repeat(2_000));
  await expect(askGuestAgent(path, 'guest-ping')).rejects.toThrow(/too long/);
});

test("keeps to a caller's limit, and names only the first mistake of a reply", async () => {
  const path = await agent((socket) => socket.write(`{"return": [${Array(1_000).fill(0).join()}]}\n`));
  await expect(askGuestAgent(path, 'list', { bytesMax: 1_000 })).rejects.toThrow(/too long/);
  await expect(askGuestAgent(path, 'list', { reply: z.array(z.string()) })).rejects.toThrow(/at \[0\]$/);
});
