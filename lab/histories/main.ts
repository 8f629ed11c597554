/**
 * `npm run histories -- …`: three members of a ledger as real processes, clients that write and
 * read, faults, and porcupine's word on what the clients saw (docs/testing/simulator.md). Reads the
 * command line and prints.
 */
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import { Command, Option } from 'commander';
import { hostName } from '../../contracts/identity.ts';
import { scriptPath } from '../../lib/installation.ts';
import { count } from '../bench/options.ts';
import { runCommandLine } from '../command-line.ts';
import { onInterrupt, progressTo, seedOf } from '../faults/campaign-run.ts';
import { Random } from '../sim/random.ts';
import { faults, joinHost, runHistory } from './history-run.ts';
import type { HistoryRecord, LedgerFault } from './history-run.ts';
import { LedgerProcesses } from './ledger-processes.ts';

interface Flags {
  readonly runs: number;
  readonly seed: number;
  readonly fault?: LedgerFault;
  readonly staleReads: boolean;
  readonly show?: string;
  readonly json: boolean;
}

const ids = [1, 2, 3];
const say = (text: string): void => void process.stdout.write(`${text}\n`);

const textOf = ({ fault, operations, unansweredWrites, verdict, wholeMs }: HistoryRecord): string =>
  `${fault.padEnd(14)} ${operations} operations, ${unansweredWrites} writes unanswered, `
    + `${(wholeMs / 1_000).toFixed(1)} s: ${verdict}`;

/** How often something was so. */
const countBy = (words: readonly string[]): Record<string, number> =>
  Object.fromEntries([...Map.groupBy(words, (word) => word)]
    .map(([word, all]) => [word, all.length]));

async function sit({ runs, seed, fault: only, staleReads, show, json }: Flags): Promise<void> {
  const tell = progressTo(process.stderr);
  tell(`seed ${seed}, ${runs} histories`);
  const random = new Random(seed);
  const preload = staleReads ? scriptPath('lab/histories/stale-reads.ts') : null;
  const ledgers = await LedgerProcesses.prepare(ids, { preload });
  onInterrupt(new AbortController(), () => ledgers.end());
  const records: HistoryRecord[] = [];
  try {
    for (const id of ids) await ledgers.configure(id, ids);
    await Promise.all(ids.map((id) => ledgers.start(id)));
    const host = hostName('host-a');
    await joinHost(await ledgers.clientOf({ role: 'host', name: host }), host);
    const control = await ledgers.clientOf({ role: 'control', name: 'control' });
    for (let number = 1; number <= runs; number += 1) {
      const drawn = faults[random.below(faults.length)] ?? 'kill-decider';
      // The mistake shows where a decider hears clients before it hears that it is one no more.
      const fault = only ?? (staleReads ? 'stop-decider' : drawn);
      tell(`history ${number} of ${runs}: ${fault}`);
      const showAt = show === undefined ? null
        : join(process.cwd(), show, `history-${number}.html`);
      const record = await runHistory({ ledgers, ids, control, host, fault, number, showAt });
      records.push(record);
      say(json ? JSON.stringify(record) : textOf(record));
    }
  } finally {
    await ledgers.end();
  }
  const verdicts = countBy(records.map(({ verdict }) => verdict));
  const operations = records.reduce((sum, record) => sum + record.operations, 0);
  const summary = { kind: 'summary', seed, histories: records.length, operations, verdicts,
    faults: countBy(records.map(({ fault }) => fault)) };
  say(json ? JSON.stringify(summary)
    : `${records.length} histories, ${operations} operations: ${JSON.stringify(verdicts)}`);
  // With the planted mistake the judge has to find something.
  const isAsExpected = staleReads ? (verdicts['violated'] ?? 0) > 0
    : verdicts['linearizable'] === records.length;
  if (!isAsExpected) process.exitCode = 1;
}

const program = new Command('histories')
  .description('what clients of a ledger of three members see under faults, judged by porcupine')
  .option('--runs <count>', 'histories, 3 to 10 s each', count, 10)
  .option('--seed <number>', 'the same faults in the same order', seedOf, randomInt(2 ** 32))
  .addOption(new Option('--fault <kind>', 'only this one').choices(faults))
  .option('--stale-reads', 'with a mistake in the ledger that has to be found', false)
  .option('--show <folder>', 'draws histories that are violated, as pages')
  .option('--json', 'one line a history; the last one sums up', false)
  .action(async (flags: Flags) => sit(flags));

await runCommandLine(program, { kind: 'failed' });
