/** Starting a long operation and waiting for it, when Temporal is slow or the caller is careless. */
import { getEventListeners } from 'node:events';
import { expect, it } from 'vitest';
import { runCommandLine } from '../cli/program.ts';
import { createClient } from '../client/novacron.ts';

const never = new Promise<never>(() => undefined);
const world = { environment: {}, now: Date.now, sleep: async () => undefined, randomText: () => 'a' };
const backendOf = (temporal: object) => (
  { temporal: async () => temporal, config: async () => ({ temporal: { uiUrl: null } }), close: async () => undefined });
const clientOf = (temporal: object) => createClient({ world, backend: backendOf(temporal) as never, optionName: String }).client;

it('collects no listeners while it polls', async () => {
  const end = Promise.withResolvers<object>();
  const counts: number[] = [];
  const run = await clientOf({
    // As in Temporal's SDK, the listener stays.
    withAbortSignal: (signal: AbortSignal, call: () => unknown) => {
      signal.addEventListener('abort', () => undefined);
      if (counts.push(getEventListeners(signal, 'abort').length) === 50) end.resolve({ kind: 'completed' });
      return call();
    },
    workflow: { start: async () => ({ result: () => end.promise }), getHandle: () => ({ query: async () => ({}) }) },
  }).operations.rebalance();
  expect(await run.wait({ onProgress: () => undefined })).toEqual({ kind: 'completed' });
  expect(Math.max(...counts)).toBeLessThan(5);
});

it('does not take null for any host', async () => {
  const client = clientOf({});
  const to = null as never;
  for (const call of [() => client.migrate('db', { to }), () => client.evacuate('h1', { to }),
    () => client.vms.failover('db', { to }), () => client.functions.delete('probe', to)]) {
    await expect(call()).rejects.toMatchObject({ code: 'input/invalid', detail: expect.stringContaining('is null') });
  }
});

it.each(['restore db --as copy --point latest', 'vm stop db'])('prints a result at Ctrl-C while `%s` starts', async (line) => {
  let text = '';
  await runCommandLine({ argv: [...line.split(' '), '--json'], world: {
    ...world, commandName: 'novacron', interrupted: Promise.resolve(), stdout: { write: (more: string) => { text += more; } },
    openBackend: () => backendOf({ workflow: { start: () => never } }),
  } as never });
  expect(JSON.parse(text)).toMatchObject({ exitCode: 130 });
});
