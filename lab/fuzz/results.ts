/** Results of fuzzing: a JSON line for each turn of a target, their sums, and their page. Pure. */
import { z } from 'zod';
import { markdownTable } from '../../lib/table.ts';
import type { Cell } from '../../lib/table.ts';
import { linesOf } from '../faults/results.ts';

/** One line of the file. */
export const fuzzLine = z.object({
  kind: z.literal('fuzz'), commit: z.string(), seed: z.int(), target: z.string(),
  /** User and system time of all threads. */
  cpuSeconds: z.number(),
  inputs: z.int(),
  /** Inputs other than the seeds that were valid. Only TypeScript targets count them. */
  accepted: z.int().optional(),
  /** Of this project's code, reached by the corpus in the end. Only Rust targets count them. */
  edges: z.int().optional(),
  peakMib: z.int(),
  /** A panic, a signal, a hang or too much memory; null: none. */
  crash: z.string().nullable(),
});
export type FuzzLine = z.infer<typeof fuzzLine>;

export interface Turn {
  readonly target: string;
  readonly seed: number;
  readonly cpuSecondsMax: number;
  readonly signal: AbortSignal;
}
export type TurnResult = Omit<FuzzLine, 'kind' | 'commit'>;

/** The targets of one language. */
export interface Fuzzer {
  readonly targets: readonly string[];
  readonly turn: (turn: Turn) => Promise<TurnResult>;
}

/** `end` is the exit code or signal. A process that is killed prints no figures. */
export function readTypeScriptOutput(
  stdout: string, stderr: string, end: number | string | null,
): Omit<TurnResult, 'target' | 'seed'> {
  const [why = end === 'SIGXCPU' ? 'it hangs' : `exit ${end}`] =
    /^(FATAL ERROR|\w*Error)\b.*/m.exec(stderr) ?? [];
  return {
    cpuSeconds: 0, inputs: 0, accepted: 0, peakMib: 0, ...JSON.parse(stdout || '{}') as object,
    crash: end === 0 ? null : why.slice(0, 300),
  };
}

/** What libFuzzer's output says of a turn; any exit code but 0 is a crash. */
export function readOutput(
  output: string, exitCode: number | null,
): Pick<FuzzLine, 'inputs' | 'edges' | 'peakMib' | 'crash'> {
  const last = (pattern: RegExp): number => Number([...output.matchAll(pattern)].at(-1)?.[1] ?? 0);
  const [why = `exit ${exitCode}`] =
    /panicked at .*\n.*|memory allocation of .*|ERROR: libFuzzer: .*/.exec(output) ?? [];
  return {
    inputs: last(/number_of_executed_units: +(\d+)/g), edges: last(/ cov: (\d+)/g),
    peakMib: last(/peak_rss_mb: +(\d+)/g),
    crash: exitCode === 0 ? null : why.replace('\n', ' ').slice(0, 300),
  };
}

/** Sums of some turns. */
export const totalsOf = (lines: readonly FuzzLine[]) => ({
  cpuMinutes: lines.reduce((sum, { cpuSeconds }) => sum + cpuSeconds, 0) / 60,
  inputs: lines.reduce((sum, { inputs }) => sum + inputs, 0),
  crashes: lines.filter(({ crash }) => crash !== null).length,
});

/** By target, for those that count them. */
export function acceptedOf(lines: readonly FuzzLine[]): Record<string, number> {
  const sums: Record<string, number> = {};
  for (const { target, accepted } of lines) {
    if (accepted !== undefined) sums[target] = (sums[target] ?? 0) + accepted;
  }
  return sums;
}

/** The target that has had the least CPU time; undefined without targets. */
export function nextTarget(
  targets: readonly string[], lines: readonly FuzzLine[],
): string | undefined {
  const had = (name: string): number =>
    totalsOf(lines.filter(({ target }) => target === name)).cpuMinutes;
  return targets.toSorted((one, other) => had(one) - had(other))[0];
}

/** Text of docs/measurements/fuzz.md for the text of the file of results. */
export function fuzzPage(results: string): string {
  const lines = linesOf(results, fuzzLine);
  const row = (name: string, of: readonly FuzzLine[], edges: Cell = ''): Cell[] => {
    const { cpuMinutes, inputs, crashes } = totalsOf(of);
    const peak = Math.max(0, ...of.map(({ peakMib }) => peakMib));
    return [name, cpuMinutes.toFixed(1), inputs.toLocaleString('en'),
      acceptedOf(of)[name]?.toLocaleString('en') ?? '', edges, peak, crashes];
  };
  const crashes = lines.filter(({ crash }) => crash !== null)
    .map(({ target, commit, crash }) => `- ${target} (${commit}): ${crash}`);
  return [
    '# Fuzzing results', '',
    'Generated from [fuzz.jsonl](fuzz.jsonl) by `node infra/docs/generate.mjs`;',
    '[the guide](../testing/fuzzing.md) describes the targets.', '',
    ...markdownTable(
      ['target', 'CPU minutes', 'inputs', 'accepted', 'edges reached', 'peak memory, MiB',
        'crashes'], [
        ...[...Map.groupBy(lines, ({ target }) => target)]
          .map(([target, of]) => row(target, of, of.at(-1)?.edges)),
        row('**all**', lines),
      ]), '',
    '## Crashes', '', ...(crashes.length === 0 ? ['None.'] : crashes), '',
  ].join('\n');
}
