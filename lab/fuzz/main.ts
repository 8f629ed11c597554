/** `npm run fuzz -- …`: fuzzes the parsers, in turns (docs/testing/fuzzing.md). */
import { randomInt } from 'node:crypto';
import { Command, Option } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { listOf, minutes } from '../bench/options.ts';
import { runCommandLine } from '../command-line.ts';
import { Results, withoutFolders } from '../faults/results.ts';
import { commitOf, onInterrupt, seedOf } from '../faults/campaign-run.ts';
import { resultsFile } from '../installed-files.ts';
import { Random } from '../sim/random.ts';
import { crashesFolder, rustFuzzer } from './libfuzzer.ts';
import { acceptedOf, fuzzLine, nextTarget, totalsOf } from './results.ts';
import type { FuzzLine } from './results.ts';
import { typeScriptFuzzer } from './typescript.ts';

/** Of one turn: long enough that reading the corpus again is a small part of it. */
const turnSecondsMax = 20;
const languages = ['rust', 'typescript'] as const;

interface Flags {
  readonly minutes: number;
  readonly resume: boolean;
  readonly target?: readonly string[];
  readonly language?: typeof languages[number];
  readonly seed: number;
  readonly out: string;
  readonly json: boolean;
}

const textOf = ({ target, cpuSeconds, inputs, accepted, edges, crash }: FuzzLine): string =>
  `${target.padEnd(18)} ${cpuSeconds.toFixed(0)} s, ${inputs} inputs, ${
    accepted === undefined ? `${edges} edges` : `${accepted} accepted`}${
    crash === null ? '' : `\n    ! ${crash}; its input is in ${crashesFolder}`}`;

async function sit(flags: Flags): Promise<void> {
  const [commit, results, random] = [commitOf(), new Results(flags.out), new Random(flags.seed)];
  process.stderr.write(`seed ${flags.seed}, commit ${commit}, results in ${flags.out}; building\n`);
  const fuzzers = [
    ...flags.language === 'typescript' ? [] : [await rustFuzzer()],
    ...flags.language === 'rust' ? [] : [await typeScriptFuzzer()],
  ];
  const targets = fuzzers.flatMap((one) => one.targets);
  let chosen = flags.target ?? targets;
  const unknown = chosen.find((name) => !targets.includes(name));
  if (unknown !== undefined) {
    throw new CodedError('input/invalid', `--target ${unknown}: there are ${targets.join(', ')}`);
  }
  const lines = (flags.resume ? results.of({ has: () => true }, fuzzLine) : [])
    .filter(({ target }) => chosen.includes(target));
  const interrupt = new AbortController();
  onInterrupt(interrupt, () => Promise.resolve());
  const cpuSecondsMax = Math.min(turnSecondsMax, flags.minutes * 60 / chosen.length);
  const isUntried = (name: string): boolean => lines.every(({ target }) => target !== name);
  while (totalsOf(lines).cpuMinutes < flags.minutes || chosen.some(isUntried)) {
    const target = nextTarget(chosen, lines);
    if (target === undefined) break;
    const fuzzer = fuzzers.find((one) => one.targets.includes(target))!;
    const { crash, ...turn } = await fuzzer.turn(
      { target, seed: random.word(), cpuSecondsMax, signal: interrupt.signal });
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
    ? JSON.stringify({ kind: 'summary', cpuMinutes, inputs, crashes, accepted: acceptedOf(lines) })
    : `${cpuMinutes.toFixed(1)} CPU minutes, ${inputs} inputs, ${crashes} crashes`}\n`);
}

await runCommandLine(new Command('fuzz')
  .description('Fuzzes what parses the bytes of a user, guest or peer.')
  .option('--minutes <n>', 'of CPU time, shared evenly by the targets', minutes, 5)
  .option('--resume', 'count what the file of results holds already', false)
  .option('--target <list>', 'only these', listOf(String))
  .addOption(new Option('--language <name>', 'only its targets').choices(languages))
  .option('--seed <n>', 'of the mutations', seedOf, randomInt(2 ** 32))
  .option('--out <file>', 'results are added to this file',
    resultsFile('docs/measurements', 'fuzz.jsonl'))
  .option('--json', 'one JSON line a turn, the last line sums up', false)
  .action(sit), { kind: 'failed' });
