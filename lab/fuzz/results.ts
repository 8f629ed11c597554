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
  /** Of this project's code, reached by the corpus in the end. */
  edges: z.int(),
  peakMib: z.int(),
  /** A panic, a signal, a hang or too much memory; null: none. */
  crash: z.string().nullable(),
});
export type FuzzLine = z.infer<typeof fuzzLine>;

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
    return [name, cpuMinutes.toFixed(1), inputs.toLocaleString('en'), edges, peak, crashes];
  };
  const crashes = lines.filter(({ crash }) => crash !== null)
    .map(({ target, commit, crash }) => `- ${target} (${commit}): ${crash}`);
  return [
    '# Fuzzing results', '',
    'Generated from [fuzz.jsonl](fuzz.jsonl) by `node infra/docs/generate.mjs`;',
    '[the guide](../testing/fuzzing.md) describes the targets.', '',
    ...markdownTable(
      ['target', 'CPU minutes', 'inputs', 'edges reached', 'peak memory, MiB', 'crashes'], [
        ...[...Map.groupBy(lines, ({ target }) => target)]
          .map(([target, of]) => row(target, of, of.at(-1)?.edges)),
        row('**all**', lines),
      ]), '',
    '## Crashes', '', ...(crashes.length === 0 ? ['None.'] : crashes), '',
  ].join('\n');
}
