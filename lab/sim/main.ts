/**
 * `npm run sim -- …`: production engines of a group in simulated surroundings, one run a seed,
 * judged after each step (docs/testing/simulator.md). Reads the command line and prints.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Command, InvalidArgumentError } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { faultyMax } from '../../runners/group/pbft/certificates.ts';
import { pbftLimits } from '../../runners/group/pbft/limits.ts';
import { oneOf } from '../bench/options.ts';
import { runCommandLine } from '../command-line.ts';
import { seedOf } from '../faults/campaign-run.ts';
import { summarise } from './campaign.ts';
import type { RunResult, Summary } from './campaign.ts';
import { GossipRun } from './gossip-run.ts';
import type { GossipResult } from './gossip-run.ts';
import { LedgerRun } from './ledger/run.ts';
import { PbftRun } from './pbft-run.ts';
import { RaftRun } from './raft-run.ts';
import type { Step } from './world.ts';

interface Flags {
  readonly engine: 'pbft' | 'raft' | 'ledger' | 'gossip';
  readonly seed: number;
  readonly seeds: number;
  readonly steps: number;
  readonly members?: number;
  readonly liars?: number;
  readonly loss: number;
  readonly trace: boolean;
  readonly json: boolean;
}

function countOf(text: string): number {
  const value = Number(text);
  if (Number.isSafeInteger(value) && value > 0) return value;
  throw new InvalidArgumentError('a whole number from 1');
}

const countFromZero = (text: string): number => (text === '0' ? 0 : countOf(text));

function shareOf(text: string): number {
  const value = Number(text);
  if (text !== '' && value >= 0 && value < 1) return value;
  throw new InvalidArgumentError('a part of 1');
}

const say = (text: string): void => void process.stdout.write(`${text}\n`);

const traceLegend = 'ms since the beginning, member, event: a kind of message, tick (time passes), '
  + 'submit (work of its own)';
const textOfStep = ({ atMs, member, what }: Step): string =>
  `${atMs.toFixed(3).padStart(12)}  ${member}  ${what}`;

const countsText = (counts: Readonly<Record<string, number>>): string =>
  Object.entries(counts).map(([name, times]) => `${name} ${times}`).join(', ');

const textOfRun = ({ seed, steps, decided, violations, stateHash }: RunResult): string => [
  `seed ${seed}: ${steps} steps, ${decided} decisions, state ${stateHash}`,
  ...violations.map((what) => `  ! ${what}`),
].join('\n');

const textOfSummary = (summary: Summary): string => [
  `${summary.steps} steps over ${summary.seeds} seeds, ${summary.stepsPerCpuSecond} a CPU second; `
    + `${summary.decided} decisions, state ${summary.stateHash}`,
  `faults: ${countsText(summary.faultsHit)}`,
  `members: ${countsText(summary.reached)}`,
  ...(summary.neverHit.length === 0 ? []
    : [`never hit, so that nothing is shown about them: ${summary.neverHit.join(', ')}`]),
  summary.violations === 0 ? 'nothing happened that must not'
    : `${summary.violations} violations; seeds ${summary.violatedSeeds.join(', ')}`,
].join('\n');

/** The run of one seed, before it begins. */
function runOf(
  { engine, steps, members, liars }: Flags, seed: number, onStep: (step: Step) => void,
): { readonly run: () => RunResult | Promise<RunResult> } {
  if (engine === 'raft' || engine === 'ledger') {
    if (liars !== undefined) throw new CodedError('input/invalid', 'members of Raft do not lie');
    return engine === 'raft' ? new RaftRun({ seed, steps, memberCount: members ?? 5, onStep })
      : new LedgerRun({ seed, steps, memberCount: members ?? 3, onStep });
  }
  const memberCount = members ?? 4;
  if (!(pbftLimits.memberCounts as readonly number[]).includes(memberCount)) {
    const allowed = pbftLimits.memberCounts.join(', ');
    throw new CodedError('input/invalid', `a PBFT group has ${allowed} members`);
  }
  return new PbftRun({
    seed, steps, memberCount, liarCount: liars ?? faultyMax(memberCount), onStep });
}

async function simulate(flags: Flags): Promise<void> {
  const { seed, seeds, trace, json } = flags;
  const started = process.cpuUsage();
  const runs: RunResult[] = [];
  if (trace && !json) say(traceLegend);
  const onStep = (step: Step): void => {
    if (trace) say(json ? JSON.stringify(step) : textOfStep(step));
  };
  for (let at = seed; at < seed + seeds; at += 1) {
    const run = await runOf(flags, at, onStep).run();
    runs.push(run);
    say(json ? JSON.stringify({ kind: 'run', ...run }) : textOfRun(run));
    // What a run held outside of the heap is given back between two turns only.
    await nextTurn();
  }
  const summary = summarise(runs, process.cpuUsage(started).user / 1e6);
  say(json ? JSON.stringify(summary) : textOfSummary(summary));
  if (summary.violations > 0 || summary.neverHit.length > 0) process.exitCode = 1;
}

const textOfGossip = (result: GossipResult): string => [
  `seed ${result.seed}: ${result.members} runners, ${result.lossShare * 100} % of datagrams lost`,
  result.metAfterMs === null ? '  before the first death not everybody had heard of everybody'
    : `  all knew all ${result.metAfterMs} ms after the last start`,
  `  ${result.dead} died: missed by the others after ${result.detectionMsP50} ms (P50), `
    + `${result.detectionMsP99} (P99), ${result.detectionMsMax} at most; ${result.unnoticed} times `
    + 'not at all',
  `  ${result.falseDeaths} times somebody was missed who was there`,
  `  ${result.calmBytesPerSecond} bytes a second and runner while nothing happened, `
    + `${result.bytesPerSecond} over all`,
].join('\n');

/** Runners that gossip decide nothing together, so there is nothing to be violated but the end. */
async function simulateGossip({ seed, seeds, members, loss, json }: Flags): Promise<void> {
  for (let at = seed; at < seed + seeds; at += 1) {
    const result = await new GossipRun({
      seed: at, memberCount: members ?? 1_000, lossShare: loss }).run();
    say(json ? JSON.stringify(result) : textOfGossip(result));
    if (result.unnoticed > 0) process.exitCode = 1;
  }
}

const program = new Command('sim')
  .description('Runs the production engines of a group in a simulated world: lost, repeated and '
    + 'late messages, cuts, crashes that lose writes, wrong clocks; checks after each step.')
  .option('--engine <name>', 'pbft, raft, gossip, or ledger: the ownership of VMs on a Raft group',
    oneOf(['pbft', 'raft', 'ledger', 'gossip']), 'pbft')
  .option('--seed <n>', 'first seed; equal seeds give equal runs', seedOf, 1)
  .option('--seeds <n>', 'so many seeds, one run each', countOf, 1)
  .option('--steps <n>', 'events delivered to engines in each run, before the healing', countOf,
    50_000)
  .option('--members <n>', `members of the group: ${pbftLimits.memberCounts.join(', ')}, 4 by `
    + 'default; of Raft any number, 5 by default, some of which join later; of a ledger 3; '
    + 'of gossip 1,000', countOf)
  .option('--liars <n>', 'of PBFT: members that lie; the default is f, as many as must do no harm, '
    + 'and more than f together break the group', countFromZero)
  .option('--loss <share>', 'of gossip: datagrams that get lost', shareOf, 0.05)
  .option('--trace', 'print every step', false)
  .option('--json', 'one JSON line a run, the last line sums up', false)
  .action((flags: Flags) => (flags.engine === 'gossip' ? simulateGossip(flags) : simulate(flags)));

await runCommandLine(program, { kind: 'failed' });
