/** What the manual takes from the release record. Pure. */
import { z } from 'zod';
import { rowOf, type LineCount } from './coverage/lcov.ts';
import { currentResult, isProven, stateOf, stepStates, type ReleaseRecord } from './record.ts';
import { stepOfTest } from './steps.ts';

/** What the gate prints with `--json`. */
const testSummary = z.object({ passedFiles: z.array(z.string()), skips: z.array(z.string()) });

const testsOf = (record: ReleaseRecord, step: string): z.infer<typeof testSummary> =>
  testSummary.safeParse(currentResult(record, step)?.summaries.at(-1)).data
    ?? { passedFiles: [], skips: [] };

const groupOf = (step: string): string => step.split('/')[0]!;
const isTestFile = (test: string): boolean => test.endsWith('.test.ts');

/** The steps that run `test`, which has one of the forms in docs/features.md. None otherwise. */
export function stepsThatRun(test: string, steps: readonly string[]): string[] {
  if (/^native\/.*\.rs$/.test(test)) return ['gate'];
  if (isTestFile(test)) return [steps.includes(stepOfTest(test)) ? stepOfTest(test) : 'gate'];
  return steps.filter((step) => test === `npm run ${groupOf(step)}`);
}

function hasPassed(record: ReleaseRecord, test: string): boolean {
  const steps = stepsThatRun(test, record.steps);
  return steps.length > 0 && steps.every((step) => stateOf(record, step) === 'passed'
    && (!isTestFile(test) || testsOf(record, step).passedFiles.includes(test)));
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
  [...Map.groupBy(record.steps, groupOf)].map(([group, steps]) => [
    group,
    ...stepStates.map((state) => steps.filter((step) => stateOf(record, step) === state).length),
    Math.ceil(steps.reduce((sum, one) => sum + (currentResult(record, one)?.seconds ?? 0), 0) / 60),
  ].map(String));

const skipRows = (record: ReleaseRecord): string[][] =>
  record.steps.flatMap((step) => testsOf(record, step).skips.map((reason) => [step, reason]));

const coverageRows = (record: ReleaseRecord): string[][] =>
  Object.entries({ typescript: 'TypeScript', rust: 'Rust' }).flatMap(([language, path]) => {
    const result = currentResult(record, `coverage/${language}`);
    return result?.outcome === 'passed'
      ? [rowOf({ ...result.summaries.at(-1)?.['total'] as LineCount, path })] : [];
  });

export function verdictOf(record: ReleaseRecord): string {
  const except = skipRows(record).length > 0 ? ', except for what its record lists as skipped' : '';
  return `The source ${record.source} is ${isProven(record) ? `proven${except}` : 'not proven'}.`;
}

const asText = (text: string): string =>
  text.replaceAll(/[\\|<[\]*_`]/g, '\\$&').replaceAll(/\s+/g, ' ');

const table = (
  headings: readonly string[], rows: readonly string[][], ifEmpty = 'There are none.',
): string =>
  (rows.length === 0 ? ifEmpty : [headings, headings.map(() => '---'), ...rows]
    .map((row) => `| ${row.map(asText).join(' | ')} |`).join('\n'));

function recordPage(record: ReleaseRecord | null): string {
  const method = '[`npm run release`](../testing/release.md)';
  if (record === null) return `# Release record\n\n${method} has not recorded any result yet.\n`;
  const machines =
    new Set(record.steps.flatMap((one) => currentResult(record, one)?.machine ?? []));
  const where = machines.size === 0 ? '' : `, which ran on ${[...machines].join(', and on ')}`;
  return `${[
    '# Release record',
    `${verdictOf(record)} The table counts the steps of ${method}${where}. `
      + '[The record](release.json) has the commands and figures.',
    table(groupHeadings, groupRows(record)),
    '## Coverage figures',
    table(['language', 'lines', 'covered'], coverageRows(record),
      'The coverage of this source has not been measured.'),
    'See [what is counted](../testing/coverage.md#what-is-counted).',
    '## Failures',
    table(['step', 'commit', 'problem', 'cause'], record.failures.map(
      ({ step, commit, problem, cause }) => [step, commit, problem, cause ?? 'Not known.'])),
    '## Skipped tests',
    'This list covers only the steps that have run on this source, and not those that are due.',
    table(['step', 'reason'], skipRows(record), 'They skipped no test.'),
  ].join('\n\n')}\n`;
}

/** Texts by their paths. `features` has the present texts of the pages that list features. */
export const releasePages = (
  record: ReleaseRecord | null, features: ReadonlyMap<string, string>,
): Record<string, string> => ({
  'docs/measurements/release.md':
    `<!-- Generated from the release record. Do not edit. -->\n\n${recordPage(record)}`,
  ...Object.fromEntries([...features].map(([path, text]) =>
    [path, record === null ? text : withStatuses(text, record)])),
});
