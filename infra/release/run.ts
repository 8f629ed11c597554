/** Runs the steps that are due, one at a time, and records each as it ends. */
import { randomInt } from 'node:crypto';
import { mkdirSync, rmSync } from 'node:fs';
import { availableParallelism, cpus, release } from 'node:os';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { jsonLinesIn, linesToKeep, problemOf, showsFailure } from './output.ts';
import { changeRecord } from './record-changes.ts';
import { emptyRecord, readRecord, recordFile, stateOf } from './record.ts';
import type { ReleaseRecord, Result } from './record.ts';
import { runScript } from './script.ts';
import { headCommit, sourceDigest } from './source.ts';
import type { Step } from './steps.ts';

export interface ReleaseRun {
  readonly root: string;
  readonly steps: readonly Step[];
  /** Names of steps or groups; none means all. */
  readonly only: readonly string[];
  /** Also runs those that have failed on this source. */
  readonly again: boolean;
  /** No step begins later than this. */
  readonly untilMs: number;
  readonly stepMsMax: number;
  readonly signal: AbortSignal;
  readonly tell: (line: string) => void;
}

/** The record, as it applies to the present source. */
export const recordNow = ({ root, steps }: Pick<ReleaseRun, 'root' | 'steps'>): ReleaseRecord => ({
  ...readRecord(join(root, recordFile)) ?? emptyRecord,
  source: sourceDigest(root), steps: steps.map(({ name }) => name),
});

/** Failure: input/invalid. */
export function chosenSteps({ steps, only }: Pick<ReleaseRun, 'steps' | 'only'>): Step[] {
  const isIn = ({ name }: Step, group: string): boolean => `${name}/`.startsWith(join(group, '/'));
  const unknown = only.find((group) => !steps.some((step) => isIn(step, group)));
  if (unknown !== undefined) {
    throw new CodedError('input/invalid',
      `no step or group is named ${unknown}; \`npm run release -- list\` shows them`);
  }
  return steps.filter((step) => only.length === 0 || only.some((group) => isIn(step, group)));
}

async function runStep(run: ReleaseRun, { source, steps }: ReleaseRecord, step: Step) {
  const { root, tell } = run;
  const startedAt = new Date().toISOString();
  const attempt = { step: step.name, source, commit: headCommit(root), startedAt };
  const evidence = join('build/release', step.name, startedAt.replaceAll(/[-:.]/g, ''));
  const folder = join(root, evidence);
  mkdirSync(folder, { recursive: true });
  tell(`  output in ${evidence}`);
  const command = step.command.replace(/\bSEED\b/, String(randomInt(2 ** 31)))
    .replaceAll(/\bOUT\b/g, evidence);
  const deadline = AbortSignal.timeout(run.stepMsMax);
  const { exitCode, output } = await runScript(
    { root, folder, words: command.split(' '), signal: AbortSignal.any([run.signal, deadline]) });
  if (run.signal.aborted && exitCode === null && !showsFailure(output)) return;
  // The record names no folder of this machine.
  const lines = jsonLinesIn(output.replaceAll(join(root, '/'), ''));
  const cutOff = run.signal.aborted ? 'it had failed before it was interrupted'
    : deadline.aborted ? 'it did not end in time' : 'it was killed';
  const problem = exitCode === null ? cutOff : problemOf(step, exitCode, lines);
  const summaries = linesToKeep(step, lines);
  const result: Result = {
    ...attempt, outcome: problem === null ? 'passed' : 'failed', command, summaries,
    seconds: Math.round((Date.now() - Date.parse(startedAt)) / 1_000),
    machine: `${availableParallelism()} cores of ${cpus()[0]?.model}, Linux ${release()}`,
  };
  const isSameSource = sourceDigest(root) === source;
  await changeRecord(root, ({ results, failures }) => ({
    source, steps,
    ...isSameSource && { results: [
      ...results.filter((one) => one.step !== step.name && steps.includes(one.step)), result] },
    ...problem !== null
      && { failures: [...failures, { ...attempt, problem, evidence, cause: null }] },
  }));
  if (!isSameSource) {
    throw new CodedError('input/invalid', `the source changed while ${step.name} ran, so its `
      + 'result does not count; see `git status`, and edit code in another checkout');
  }
  if (problem === null) rmSync(join(folder, 'labs'), { recursive: true, force: true });
  tell(`  ${result.outcome} after ${result.seconds} s${problem === null ? '' : `: ${problem}`}`);
}

/** An interrupted step stays due, unless it had failed. Failure: input/invalid. */
export async function runRelease(run: ReleaseRun): Promise<void> {
  const record = recordNow(run);
  const wanted = run.again ? ['due', 'failed'] : ['due'];
  const due = chosenSteps(run).filter(({ name }) => wanted.includes(stateOf(record, name)));
  for (const [at, step] of due.entries()) {
    if (run.signal.aborted || Date.now() > run.untilMs) return;
    run.tell(`${at + 1} of ${due.length}: ${step.name}`);
    await runStep(run, record, step);
  }
}
