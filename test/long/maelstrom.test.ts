/**
 * Real nodes for Maelstrom on a network that loses messages and is cut for a while, and what
 * Maelstrom's workloads ask of them. Maelstrom itself is not run here.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { afterEach, expect, test, vi } from 'vitest';
import { judge } from '../../lab/histories/history-run.ts';
import type { Operation } from '../../lab/histories/workload.ts';
import { Random } from '../../lab/sim/random.ts';
import { MaelstromNetwork } from '../support/maelstrom-network.ts';
import type { Body } from '../support/maelstrom-network.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const node = [join(root, 'lab/maelstrom/main.ts')];
/** As Maelstrom starts it: by the command, from another folder. */
const command = [join(root, 'cli/main.ts'), 'maelstrom'];

const seed = Math.floor(Math.random() * 2 ** 32);
console.log(`maelstrom.test.ts: seed ${seed}`);
const random = new Random(seed);
let network: MaelstromNetwork;

const start = async (workload: string, nodeCount: number, program = node): Promise<void> => {
  network = await MaelstromNetwork.start({
    command: [process.execPath, ...program, workload], nodeCount, random, lossShare: 0.1,
  });
};

afterEach(async () => {
  expect(new Set(await network.close())).toEqual(new Set([0]));
});

/** Asks random nodes for all of these, some at the same time; a part of it while it is cut. */
async function changeAll(requests: readonly Body[]): Promise<void> {
  for (const [at, request] of requests.entries()) {
    if (at === Math.floor(requests.length / 4)) network.cut('n1', 'n2');
    if (at === Math.floor(requests.length / 2)) network.cut();
    const answer = await network.ask(random.pick(network.nodes), request);
    expect(answer).toMatchObject({ type: `${request.type}_ok` });
    await delay(random.between(0, 10));
  }
  network.heal();
}

/** Waits until every node answers this, whatever the order of a list. */
async function expectEverywhere(field: string, value: unknown): Promise<void> {
  const sorted = (answer: unknown): unknown =>
    (Array.isArray(answer) ? answer.toSorted((a, b) => a - b) : answer);
  for (const node of network.nodes) {
    await vi.waitFor(async () => {
      const answer = await network.ask(node, { type: 'read' });
      expect(sorted(answer?.[field]), `${node}, seed ${seed}`).toEqual(value);
    }, { timeout: 10_000, interval: 100 });
  }
}

const numbers = Array.from({ length: 200 }, (_, at) => at);

test('broadcast: every message reaches every node, over neighbours alone', async () => {
  await start('broadcast', 5);
  const { nodes } = network;
  const topology = Object.fromEntries(nodes.map((node, at) =>
    [node, nodes.filter((_, other) => Math.abs(other - at) === 1)]));
  for (const node of nodes) await network.ask(node, { type: 'topology', topology });
  await changeAll(numbers.map((message) => ({ type: 'broadcast', message })));
  await expectEverywhere('messages', numbers);
  // Neighbours share their news in lines, and fall silent when there is none.
  const { messageCount } = network;
  await delay(2_000);
  expect(network.messageCount - messageCount).toBeLessThan(8 * 2 * 4);
});

test('g-set: every element that was added is everywhere', async () => {
  await start('g-set', 3);
  await changeAll(numbers.map((element) => ({ type: 'add', element })));
  await expectEverywhere('value', numbers);
});

test('pn-counter: every node comes to the sum', async () => {
  await start('pn-counter', 3);
  const deltas = numbers.map(() => random.below(11) - 5);
  await changeAll(deltas.map((delta) => ({ type: 'add', delta })));
  await expectEverywhere('value', deltas.reduce((sum, delta) => sum + delta, 0));
});

test('unique-ids: no id comes twice, also while nobody hears anybody', async () => {
  await start('unique-ids', 3, command);
  network.cut('n1');
  const answers = await Promise.all(Array.from({ length: 1_000 }, (_, at) =>
    network.ask(network.nodes[at % 3] as string, { type: 'generate' }, 10_000)));
  expect(new Set(answers.map((answer) => answer?.['id'])).size).toBe(1_000);
});

test('requests that it can not do are answered with Maelstrom\'s errors', async () => {
  await start('pn-counter', 1);
  expect(await network.ask('n1', { type: 'add', delta: 'x' })).toMatchObject({ code: 12 });
  expect(await network.ask('n1', { type: 'constructor' })).toMatchObject({ code: 10 });
});

/** One client's part of a history: it writes and reads keys by way of any node. */
async function work(client: number, { keys, until }: {
  readonly keys: readonly string[]; readonly until: number;
}): Promise<Operation[]> {
  const operations: Operation[] = [];
  while (performance.now() < until) {
    const [key, value] = [random.pick(keys), random.isHit(0.5)];
    const kind = random.isHit(0.5) ? 'write' : 'read';
    const callNs = Math.round(performance.now() * 1e6);
    const answer = await network.ask(random.pick(network.nodes), { type: kind, key, value });
    const returnNs = Math.round(performance.now() * 1e6);
    const operation = { client, vm: key, kind, callNs } as const;
    if (answer?.type === 'read_ok') {
      operations.push({ ...operation, value: answer['value'] as boolean, returnNs });
    } else if (answer?.type === 'write_ok') operations.push({ ...operation, value, returnNs });
    // Nobody knows whether it has happened, unless an error says that it has not.
    else if (kind === 'write' && (answer === null || answer['code'] === 13)) {
      operations.push({ ...operation, value, returnNs: null });
    }
    await delay(random.between(0, 20));
  }
  return operations;
}

test('lin-kv: one order explains what clients saw while nodes were cut off', async () => {
  await start('lin-kv', 5);
  const keys = ['a', 'b', 'c', 'd'];
  /** `write_ok`, or the code of an error. */
  const ask = async (request: Body): Promise<unknown> => {
    const answer = await network.ask('n1', request);
    return answer?.['code'] ?? answer?.type;
  };
  for (const key of keys) {
    await vi.waitFor(async () => {
      expect(await ask({ type: 'write', key, value: false })).toBe('write_ok');
    }, { timeout: 30_000, interval: 100 });
  }
  const until = performance.now() + 12_000;
  const clients = Array.from({ length: 6 }, (_, client) => work(client, { keys, until }));
  for (const apart of [['n1', 'n2'], ['n3', 'n4'], ['n5', 'n1']]) {
    await delay(1_000);
    network.cut(...apart);
    await delay(2_500);
    network.cut();
  }
  const operations = (await Promise.all(clients)).flat();
  const answered = operations.filter(({ returnNs }) => returnNs !== null).length;
  console.log(`lin-kv: ${answered} of ${operations.length} operations were answered`);
  expect(answered).toBeGreaterThan(100);
  expect(await judge(operations, null), `seed ${seed}`).toBe('linearizable');

  network.heal();
  await vi.waitFor(async () => {
    expect(await ask({ type: 'write', key: 'x', value: 1 })).toBe('write_ok');
  }, { timeout: 30_000, interval: 100 });
  expect(await ask({ type: 'cas', key: 'x', from: 1, to: 2 })).toBe('cas_ok');
  expect(await ask({ type: 'cas', key: 'x', from: 1, to: 3 })).toBe(22);
  expect(await ask({ type: 'cas', key: 'y', from: 1, to: 3 })).toBe(20);
  expect(await network.ask('n2', { type: 'read', key: 'x' })).toMatchObject({ value: 2 });
});
