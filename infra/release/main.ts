/** `npm run release`: runs every check on one source; see docs/testing/release.md. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import { count, minutes } from '../../lab/bench/options.ts';
import { runCommandLine } from '../../lab/command-line.ts';
import { sweepDeadLabs } from '../../lab/lab.ts';
import { installationRoot as root } from '../../lib/installation.ts';
import { tableRow } from '../../lib/table.ts';
import { groupHeadings, groupRows, verdictOf } from './pages.ts';
import { explainFailure } from './record-changes.ts';
import { isProven, stateOf, stepStates } from './record.ts';
import { chosenSteps, recordNow, runRelease } from './run.ts';
import { releaseSteps } from './steps.ts';

/** Twice the soak test, which is the longest step. */
const stepMsMax = 4 * 3_600_000;
const listSteps = () => releaseSteps(root);

const program = new Command('release')
  .description('Runs every check on one source, and records the results.')
  .option('--json', 'print one JSON object');

const print = (json: object, lines: readonly string[]): void =>
  void process.stdout.write(
    `${program.opts()['json'] ? JSON.stringify(json) : lines.join('\n')}\n`);

/** Returns the exit code. */
function printStatus(): number {
  const record = recordNow({ root, listSteps });
  const failures = record.failures.map((one, at) => ({ number: at + 1, ...one }));
  const open = failures.filter(({ cause }) => cause === null);
  const counts = Object.fromEntries(stepStates.map((state) =>
    [state, record.steps.filter((step) => stateOf(record, step) === state).length]));
  print({ source: record.source, isProven: isProven(record), steps: counts, failures }, [
    ...[groupHeadings.map((word) => word.toUpperCase()), ...groupRows(record)]
      .map((row) => tableRow(row, { widths: [10, 7, 7, 12, 4] })),
    ...open.map(({ number, step, problem, evidence }) =>
      `Failure ${number} needs a cause: ${step}: ${problem}\n  see ${evidence}`),
    verdictOf(record),
  ]);
  return isProven(record) ? 0 : open.length > 0 || counts['failed']! > 0 ? 1 : 3;
}

/** Two runs would spoil each other's times. The kernel frees this name however a run ends. */
async function refuseSecondRun(): Promise<void> {
  await once(createServer().listen('\0novacron-release').unref(), 'listening').catch(() => {
    throw new CodedError('input/invalid', 'another release is running on this machine');
  });
}

program.command('run [steps...]', { isDefault: true })
  .description('run the steps or groups that have no result for this source')
  .option('--again', 'also run those that have failed', false)
  .option('--jobs <n>', 'how many tests and campaigns run at once', count, 1)
  .option('--minutes <n>', 'begin no step later than this', minutes)
  .action(async (only: string[], flags: { again: boolean; jobs: number; minutes?: number }) => {
    await refuseSecondRun();
    const interrupt = new AbortController();
    for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => interrupt.abort());
    await runRelease({
      root, listSteps, only, stepMsMax, again: flags.again, jobCount: flags.jobs,
      signal: interrupt.signal, untilMs: Date.now() + (flags.minutes ?? Infinity) * 60_000,
      clearUp: sweepDeadLabs,
      tell: (line) => void process.stderr.write(`${line}\n`),
    });
    const code = printStatus();
    process.exitCode = interrupt.signal.aborted ? 130 : code;
  });

program.command('status').description('say whether this source is proven')
  .action(() => { process.exitCode = printStatus(); });

program.command('list [steps...]').description('list the steps with their states and commands')
  .action((only: string[]) => {
    const record = recordNow({ root, listSteps });
    const rows = chosenSteps(listSteps(), only)
      .map(({ name, command }) => ({ name, state: stateOf(record, name), command }));
    print({ steps: rows }, rows.map((row) => tableRow(Object.values(row), { widths: [44, 12] })));
  });

program.command('explain').description('record the cause of a failure')
  .argument('<number>', 'as `status` prints it', count).argument('<cause>')
  .action(async (number: number, cause: string) => {
    await explainFailure(root, number, cause);
    printStatus();
  });

await runCommandLine(program, { kind: 'failed' });
