/**
 * `novacron maelstrom WORKLOAD`: one node for Maelstrom, which starts several of them, plays their
 * network and judges what clients see (docs/testing/simulator.md). Messages are on standard input
 * and output; what is for people goes to standard error.
 */
import { randomUUID } from 'node:crypto';
import { Argument, Command } from 'commander';
import type { Logger } from 'pino';
import { LineReader } from '../../runners/hypervisor/qmp/line-reader.ts';
import { createLogger } from '../../runners/telemetry.ts';
import { linKv } from './lin-kv.ts';
import { MaelstromNode } from './node.ts';
import type { Place, Workload } from './node.ts';
import { broadcast, gSet, pnCounter } from './replicated.ts';

/** Longer than the longest state that a node sends whole. */
const lineBytesMax = 128 * 1024 * 1024;

type Start = (place: Place, logger: Logger) => Workload | Promise<Workload>;

const workloads = {
  'lin-kv': linKv,
  'g-set': gSet,
  'pn-counter': pnCounter,
  broadcast,
  // Nobody has to be asked for an id that is random.
  'unique-ids': () => ({ acts: { generate: () => ({ id: randomUUID() }) }, hear: () => {} }),
} satisfies Readonly<Record<string, Start>>;

function run(name: keyof typeof workloads): void {
  const logger = createLogger({
    process: 'maelstrom', name, level: 'warn', destination: process.stderr });
  const node = new MaelstromNode({
    start: async (place) => workloads[name](place, logger),
    write: (line) => process.stdout.write(`${line}\n`),
  });
  const lines = new LineReader((line) => {
    try {
      node.receive(line);
    } catch (error) {
      logger.warn({ err: error }, 'a line that is of no use');
    }
  }, lineBytesMax);
  process.stdin.on('data', (chunk: Buffer) => {
    if (!lines.push(chunk)) throw new RangeError(`a line of more than ${lineBytesMax} bytes`);
  });
  // Maelstrom is gone: its nodes have nothing left to do.
  process.stdin.on('end', () => process.exit());
}

await new Command('maelstrom')
  .description('One node for Maelstrom (https://github.com/jepsen-io/maelstrom): messages as lines '
    + 'of JSON on standard input and output.')
  .addArgument(new Argument('<workload>', 'what the node does').choices(Object.keys(workloads)))
  .action(run)
  .parseAsync();
