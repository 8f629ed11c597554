/** Runs the steps that are due, and records each as it ends. */
import { randomInt } from 'node:crypto';
import { mkdirSync, rmSync } from 'node:fs';
import { availableParallelism, cpus, release } from 'node:os';
import { join } from 'node:path';
import { CodedError } from '../../contracts/failures.ts';
import { mapLimited } from '../../lib/map-limited.ts';
import { jsonLinesIn, linesToKeep, problemOf, showsFailure } from './output.ts';
import { changeRecord } from './record-changes.ts';
import { emptyRecord, readRecord, recordFile, stateOf } from './record.ts';
import type { ReleaseRecord, Result } from './record.ts';
import { runScript } from './script.ts';
import { commonDigest, headCommit, sourceDigests } from './source.ts';
import type { Step } from './steps.ts';

export interface ReleaseRun {
  readonly root: string;
  /** Called for each record, because a test that is added during a run is a further step. */
  readonly listSteps: () => readonly Step[];
  /** Names of steps or groups; none means all. */
  readonly only: readonly string[];
  /** Also runs those that have failed on this source. */
  readonly again: boolean;
  /** How many steps run at once, of those that can share the machine. */
  readonly jobCount: number;
  /** No step begins later than this. */
  readonly untilMs: number;
  readonly stepMsMax: number;
  readonly signal: AbortSignal;
  /** After each step. An interrupted test leaves its guests running, which would slow the next. */
  readonly clearUp: () => Promise<unknown>;
  readonly tell: (line: string) => void;
}

/** The record, as it applies to the present source. */
export function recordNow(run: Pick<ReleaseRun, 'root' | 'listSteps'>): ReleaseRecord {
  const steps = run.listSteps();
  return {
    ...readRecord(join(run.root, recordFile)) ?? emptyRecord,
    ...sourceDigests(run.root, steps), steps: steps.map(({ name }) => name),
  };
}

/** In the order in which they are named. Failure: input/invalid. */
export function chosenSteps(steps: readonly Step[], only: ReleaseRun['only']): Step[] {
  const isIn = ({ name }: Step, group: string): boolean => `${name}/`.startsWith(join(group, '/'));
  const unknown = only.find((group) => !steps.some((step) => isIn(step, group)));
  if (unknown !== undefined) {
    throw new CodedError('input/invalid',
      `no step or group is named ${unknown}; \`npm run release -- list\` shows them`);
  }
  const named = only.flatMap((group) => steps.filter((step) => isIn(step, group)));
  return [...new Set(only.length === 0 ? steps : named)];
}

/** `common` is the digest of the code from which this process has loaded the steps. */
async function runStep(run: ReleaseRun, step: Step, common: string): Promise<void> {
  const { root, tell } = run;
  const startedAt = new Date().toISOString();
  const source = recordNow(run).sources[step.name];
  if (source === undefined || commonDigest(root) !== common) {
    throw new CodedError('input/invalid',
      `the source changed before ${step.name} began; see \`git status\`, and start again`);
  }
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
  const { source: whole, sources, steps } = recordNow(run);
  const isSameSource = sources[step.name] === source;
  await changeRecord(root, ({ results, failures }) => ({
    source: whole, sources, steps,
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
  tell(`  ${step.name} ${result.outcome} after ${result.seconds} s${
    problem === null ? '' : `: ${problem}`}`);
}

/** A fix makes results void, so the steps that are the likeliest to need one come first. */
function batchesOf(record: ReleaseRecord, due: readonly Step[]): Step[][] {
  const passed =
    new Set(record.results.flatMap((one) => (one.outcome === 'passed' ? one.step : [])));
  return [due.filter(({ name }) => !passed.has(name)), due.filter(({ name }) => passed.has(name))]
    .flatMap((steps) => [
      steps.filter(({ sharesMachine }) => sharesMachine),
      ...steps.filter(({ sharesMachine }) => !sharesMachine).map((step) => [step]),
    ]);
}

/** The older a result, the more has changed under its step. */
function oldestFirst({ results }: ReleaseRecord, steps: readonly Step[]): Step[] {
  const times = new Map(results.map(({ step, startedAt }) => [step, Date.parse(startedAt)]));
  return steps.toSorted((a, b) => (times.get(a.name) ?? 0) - (times.get(b.name) ?? 0));
}

/** An interrupted step stays due, unless it had failed. Failure: input/invalid. */
export async function runRelease(run: ReleaseRun): Promise<void> {
  const [common, record] = [commonDigest(run.root), recordNow(run)];
  const wanted = run.again ? ['due', 'failed'] : ['due'];
  const due = chosenSteps(oldestFirst(record, run.listSteps()), run.only)
    .filter(({ name }) => wanted.includes(stateOf(record, name)));
  const errors: unknown[] = [];
  let begunCount = 0;
  for (const batch of batchesOf(record, due)) {
    await mapLimited(batch, run.jobCount, async (step) => {
      if (errors.length > 0 || run.signal.aborted || Date.now() > run.untilMs) return;
      run.tell(`${begunCount += 1} of ${due.length}: ${step.name}`);
      // The other steps still end and are recorded.
      await runStep(run, step, common).finally(run.clearUp)
        .catch((error: unknown) => errors.push(error));
    });
  }
  if (errors.length > 0) throw errors[0];
}
