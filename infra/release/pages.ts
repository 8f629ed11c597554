/** What the manual takes from the release record. Pure. */
import { z } from 'zod';
import { currentResult, isProven, stateOf, stepStates, type ReleaseRecord } from './record.ts';
import { stepOfTest } from './steps.ts';

/** What the gate prints with `--json`. */
const testSummary = z.object({ passedFiles: z.array(z.string()), skips: z.array(z.string()) });

const testsOf = (record: ReleaseRecord, step: string): z.infer<typeof testSummary> =>
  testSummary.safeParse(currentResult(record, step)?.summaries.at(-1)).data
    ?? { passedFiles: [], skips: [] };

/** `test` is a file or a command, as the table of features names it. */
function hasPassed(record: ReleaseRecord, test: string): boolean {
  const isPassed = (step: string): boolean => stateOf(record, step) === 'passed';
  if (/^(native\/|cargo test )/.test(test)) return isPassed('gate') && !/--ignored/.test(test);
  if (test.startsWith('npm run ')) return isPassed(test.slice('npm run '.length));
  const step = record.steps.includes(stepOfTest(test)) ? stepOfTest(test) : 'gate';
  return isPassed(step) && testsOf(record, step).passedFiles.includes(test);
}

/** Sets the status of each row in the table of features, except where it says "Partial". */
export const withStatuses = (page: string, record: ReleaseRecord): string =>
  page.replaceAll(/\| (?:Works|Unproven) \|([^|\n]*)\|$/gm, (_, cell: string) => {
    const tests = [...cell.matchAll(/`([^`]+)`/g)].map(([, test]) => test!);
    const works = tests.length > 0 && tests.every((test) => hasPassed(record, test));
    return `| ${works ? 'Works' : 'Unproven'} |${cell}|`;
  });

export const groupHeadings = ['group', ...stepStates, 'minutes'];

export const groupRows = (record: ReleaseRecord): string[][] =>
  [...Map.groupBy(record.steps, (step) => step.split('/')[0]!)].map(([group, steps]) => [
    group,
    ...stepStates.map((state) => steps.filter((step) => stateOf(record, step) === state).length),
    Math.ceil(steps.reduce((sum, one) => sum + (currentResult(record, one)?.seconds ?? 0), 0) / 60),
  ].map(String));

const skipRows = (record: ReleaseRecord): string[][] =>
  record.steps.flatMap((step) => testsOf(record, step).skips.map((reason) => [step, reason]));

export function verdictOf(record: ReleaseRecord): string {
  const except = skipRows(record).length > 0 ? ', except for what its record lists as skipped' : '';
  return `The source ${record.source} is ${isProven(record) ? `proven${except}` : 'not proven'}.`;
}

const asText = (text: string): string =>
  text.replaceAll(/[\\|<[\]*_`]/g, '\\$&').replaceAll(/\s+/g, ' ');

const table = (headings: readonly string[], rows: readonly string[][]): string =>
  (rows.length === 0 ? 'There are none.' : [headings, headings.map(() => '---'), ...rows]
    .map((row) => `| ${row.map(asText).join(' | ')} |`).join('\n'));

function recordPage(record: ReleaseRecord | null): string {
  const method = '[`npm run release`](../testing/release.md)';
  if (record === null) return `# Release record\n\n${method} has not recorded any result yet.\n`;
  const machines =
    new Set(record.steps.flatMap((one) => currentResult(record, one)?.machine ?? []));
  return `${[
    '# Release record',
    `${verdictOf(record)} The table counts the steps of ${method}, which ran on ${
      [...machines].join(', and on ')}. [The record](release.json) has the commands and figures.`,
    table(groupHeadings, groupRows(record)),
    '## Failures',
    table(['step', 'commit', 'problem', 'cause'], record.failures.map(
      ({ step, commit, problem, cause }) => [step, commit, problem, cause ?? 'Not known.'])),
    '## Skipped tests',
    table(['step', 'reason'], skipRows(record)),
  ].join('\n\n')}\n`;
}

export const featuresFile = 'docs/features.md';

/** Texts by their paths. `features` is the present text of that page. */
export const releasePages = (
  record: ReleaseRecord | null, features: string,
): Record<string, string> => ({
  'docs/measurements/release.md':
    `<!-- Generated from the release record. Do not edit. -->\n\n${recordPage(record)}`,
  [featuresFile]: record === null ? features : withStatuses(features, record),
});
