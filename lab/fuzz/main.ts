/** `npm run fuzz -- …`: the decoders under libFuzzer, in turns (docs/testing/fuzzing.md). */
import { randomInt } from 'node:crypto';
import { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { listOf, minutes } from '../bench/options.ts';
import { runCommandLine } from '../command-line.ts';
import { Results, withoutFolders } from '../faults/results.ts';
import { commitOf, onInterrupt, seedOf } from '../faults/campaign-run.ts';
import { resultsFile } from '../installed-files.ts';
import { Random } from '../sim/random.ts';
import { buildFuzzer, crashesFolder, fuzzTurn } from './libfuzzer.ts';
import { fuzzLine, nextTarget, totalsOf } from './results.ts';
import type { FuzzLine } from './results.ts';

/** Of one turn: long enough that reading the corpus again is a small part of it. */
const cpuSecondsMax = 20;

interface Flags {
  readonly minutes: number;
  readonly resume: boolean;
  readonly target?: readonly string[];
  readonly seed: number;
  readonly out: string;
  readonly json: boolean;
}

const textOf = ({ target, cpuSeconds, inputs, edges, crash }: FuzzLine): string =>
  `${target.padEnd(18)} ${cpuSeconds.toFixed(0)} s, ${inputs} inputs, ${edges} edges${
    crash === null ? '' : `\n    ! ${crash}; its input is in ${crashesFolder}`}`;

async function sit(flags: Flags): Promise<void> {
  const [commit, results, random] = [commitOf(), new Results(flags.out), new Random(flags.seed)];
  process.stderr.write(`seed ${flags.seed}, commit ${commit}, results in ${flags.out}; building\n`);
  const { program, targets } = await buildFuzzer();
  let chosen = flags.target ?? targets;
  const unknown = chosen.find((name) => !targets.includes(name));
  if (unknown !== undefined) {
    throw new CodedError('input/invalid', `--target ${unknown}: there are ${targets.join(', ')}`);
  }
  const lines = (flags.resume ? results.of({ has: () => true }, fuzzLine) : [])
    .filter(({ target }) => chosen.includes(target));
  const interrupt = new AbortController();
  onInterrupt(interrupt, () => Promise.resolve());
  while (totalsOf(lines).cpuMinutes < flags.minutes) {
    const target = nextTarget(chosen, lines);
    if (target === undefined) break;
    const { crash, ...turn } = await fuzzTurn(
      { program, target, seed: random.word(), cpuSecondsMax, signal: interrupt.signal });
    const line: FuzzLine = { kind: 'fuzz', commit, ...turn, crash: crash && withoutFolders(crash) };
    lines.push(line);
    results.add(line);
    process.stdout.write(`${flags.json ? JSON.stringify(line) : textOf(line)}\n`);
    if (crash === null) continue;
    process.exitCode = 1;
    chosen = chosen.filter((name) => name !== target);
  }
  const { cpuMinutes, inputs, crashes } = totalsOf(lines);
  process.stdout.write(`${flags.json
    ? JSON.stringify({ kind: 'summary', cpuMinutes, inputs, crashes })
    : `${cpuMinutes.toFixed(1)} CPU minutes, ${inputs} inputs, ${crashes} crashes`}\n`);
}

await runCommandLine(new Command('fuzz')
  .description('Fuzzes what decodes the bytes of a peer, guided by coverage.')
  .option('--minutes <n>', 'of CPU time, shared evenly by the targets', minutes, 5)
  .option('--resume', 'count what the file of results holds already', false)
  .option('--target <list>', 'only these', listOf(String))
  .option('--seed <n>', 'of the mutations', seedOf, randomInt(2 ** 32))
  .option('--out <file>', 'results are added to this file',
    resultsFile('docs/measurements', 'fuzz.jsonl'))
  .option('--json', 'one JSON line a turn, the last line sums up', false)
  .action(sit), { kind: 'failed' });
