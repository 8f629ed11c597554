/** Judges a step by its standard output and exit code. Pure. */
import { linesOf } from '../../lab/faults/results.ts';
import { line, type Line } from './record.ts';
import type { Step } from './steps.ts';

export const jsonLinesIn = (output: string): Line[] => linesOf(output, line);

/** A benchmark has figures in any line. */
export function linesToKeep({ command }: Step, lines: readonly Line[]): Line[] {
  const summaries = lines.filter(({ kind }) => kind === 'summary');
  return summaries.length === 0 || command.startsWith('bench ') ? [...lines] : summaries;
}

/** Campaigns, fuzzers, vitest and Cargo all go on after a failure. */
export const showsFailure = (output: string): boolean =>
  /"violations":\[["{]|"(crash|violation)":["{]|^ +× |\.\.\. FAILED$/m.test(output);

/** Null if the step has passed. */
export function problemOf(step: Step, exitCode: number, lines: readonly Line[]): string | null {
  if (exitCode === 0) {
    return lines.length === 0 ? 'it printed no result' : step.shortfall?.(lines) ?? null;
  }
  const listed = (field: string): string[] => {
    const list = lines.at(-1)?.[field];
    return Array.isArray(list) ? list.filter((one) => typeof one === 'string') : [];
  };
  const failures = [
    ...listed('failures'), ...listed('violations'), ...listed('grows').map((one) => `${one} grows`),
  ];
  return failures.length > 0 ? failures.slice(0, 5).join('; ') : `it exited with ${exitCode}`;
}
