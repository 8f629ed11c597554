/**
 * `novacron attack …`: lying members among honest ones that watch them, on simulated paths
 * (docs/testing/attacks.md). Reads the command line and prints.
 */
import { Command, InvalidArgumentError } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { textTable } from '../../lib/table.ts';
import { milliseconds, minutes, seconds } from '../bench/options.ts';
import { runCommandLine } from '../command-line.ts';
import { seedOf } from '../faults/campaign-run.ts';
import type { AttackResult } from './attack-run.ts';
import { AttackRun } from './attack-run.ts';
import type { Attack } from './catalogue.ts';
import { attacks } from './catalogue.ts';
import type { Aims, Verdict } from './verdicts.ts';
import { aimsOf, verdictOn } from './verdicts.ts';

interface Flags {
  readonly only?: string;
  readonly seed: number;
  readonly seeds: number;
  readonly seconds: number;
  readonly calmMinutes: number;
  readonly rtt: readonly number[];
  readonly loss: number;
  readonly json: boolean;
}

function countOf(text: string): number {
  const value = Number(text);
  if (Number.isSafeInteger(value) && value > 0) return value;
  throw new InvalidArgumentError('a whole number from 1');
}

function percentOf(text: string): number {
  const value = Number(text);
  if (text !== '' && value >= 0 && value < 50) return value / 100;
  throw new InvalidArgumentError('percent, from 0 and below 50');
}

/** A region, a continent, an ocean. */
const paths: readonly number[] = [20, 80, 150];

const say = (text: string): void => void process.stdout.write(`${text}\n`);

const secondsText = (ms: number | null): string => (ms === null ? '-' : (ms / 1_000).toFixed(1));

const columns: readonly (readonly [string, (verdict: Verdict) => string])[] = [
  ['attack', ({ attack }) => attack],
  ['shown by', ({ shownBy }) => shownBy ?? '-'],
  ['runs', ({ runs }) => `${runs}`],
  ['found', ({ found }) => `${found}`],
  ['proven', ({ proven }) => `${proven}`],
  ['removed', ({ quarantined }) => `${quarantined}`],
  ['falsely accused', ({ falseAccusations }) => `${falseAccusations}`],
  ['found after s', ({ foundAfterMs }) => secondsText(foundAfterMs)],
  ['removed after s', ({ quarantinedAfterMs }) => secondsText(quarantinedAfterMs)],
  ['requests/s', ({ executedPerSecond }) => executedPerSecond.toFixed(1)],
  ['longest pause s', ({ longestPauseMs }) => secondsText(longestPauseMs)],
];

const tableOf = (verdicts: readonly Verdict[]): string => textTable([
  columns.map(([name]) => name),
  ...verdicts.map((verdict) => columns.map(([, cell]) => cell(verdict))),
], { right: [...columns.keys()].slice(2) }).join('\n');

const percent = (share: number): string => `${(share * 100).toFixed(1)} %`;

const textOfAims = (aims: Aims): string => [
  `proven, of attacks that leave proof: ${percent(aims.provenShare)} (aim: 100 %)`,
  `found, of those that replicas observe: ${percent(aims.opinionShare)} (aim: 100 %)`,
  `found, of those with the clock: ${percent(aims.habitShare)} (aim: 90 %)`,
  `false accusations: ${aims.falseAccusations}, or `
    + `${aims.falseAccusationsPerHonestHour.toFixed(4)} an honest member's hour (aim: 0.01)`,
].join('\n');

const trouble = (
  { attack, seed, roundTripMs, falseAccusations, violations }: AttackResult,
): string[] =>
  [...falseAccusations, ...violations].map((what) =>
    `! ${attack}, seed ${seed}, ${roundTripMs} ms: ${what}`);

function chosen(only: string | undefined): readonly Attack[] {
  const found = attacks.filter(({ name }) => only === undefined || name === only);
  if (found.length > 0) return found;
  const names = attacks.map(({ name }) => name).join(', ');
  throw new CodedError('input/invalid', `there is no attack ${only}; there are: ${names}`);
}

function attack(flags: Flags): void {
  const { seed, seeds, seconds, calmMinutes, rtt, loss, json } = flags;
  const verdicts: Verdict[] = [];
  for (const one of [null, ...chosen(flags.only)]) {
    const lastsMs = one === null ? calmMinutes * 60_000 : seconds * 1_000;
    const runs = rtt.flatMap((roundTripMs) => Array.from({ length: seeds }, (_, index) => {
      const run = new AttackRun({
        seed: seed + index, attack: one, roundTripMs, lossRate: loss, lastsMs }).run();
      if (json) say(JSON.stringify({ kind: 'run', ...run }));
      else for (const line of trouble(run)) say(line);
      return run;
    }));
    verdicts.push(verdictOn(one, runs));
  }
  const aims = aimsOf(verdicts);
  say(json ? JSON.stringify({ kind: 'summary', verdicts, aims })
    : `${tableOf(verdicts)}\n${textOfAims(aims)}`);
  if (!aims.areReached) process.exitCode = 1;
}

const program = new Command('attack')
  .description('Lying members among honest ones that watch each other, in a simulated world: who '
    + 'is found, who is accused falsely, and how the group gets on meanwhile.')
  .option('--only <attack>', 'one attack, by its name in the table')
  .option('--seed <n>', 'first seed; equal seeds give equal runs', seedOf, 1)
  .option('--seeds <n>', 'runs of each attack on each path', countOf, 3)
  .option('--seconds <n>', 'simulated time of a run', seconds, 60)
  .option('--calm-minutes <n>', 'simulated time of the runs in which nobody lies', minutes, 10)
  .option('--rtt <ms...>', 'round trips of the paths', (text: string, all: readonly number[]) =>
    [...(all === paths ? [] : all), countOf(String(milliseconds(text)))], paths)
  .option('--loss <percent>', 'messages that are lost', percentOf, 0.01)
  .option('--json', 'one JSON line a run, the last line sums up', false)
  .action((flags: Flags) => attack(flags));

await runCommandLine(program, { kind: 'failed' });
