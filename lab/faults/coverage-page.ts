/**
 * The page that sums up the campaign's kept results: what was covered, how it ended, what is left.
 * Of several runs of a cell the last one counts. Pure.
 */
import { quantile } from '../../lib/quantile.ts';
import { markdownTable } from '../../lib/table.ts';
import { cellsOf, nameOfCell, obstacleOf, wayTo } from './cells.ts';
import { coveredBy, isCell, known, linesOf, resultLine, wasTried } from './results.ts';
import type { ResultLine } from './results.ts';
import { goalCounts, stageOf } from './coverage.ts';
import type { GoalCount } from './coverage.ts';

/** Goals listed by name; of longer lists the number is enough. */
const openListedMax = 60;
const impossibleListedMax = 12;

export const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;
export const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`;

const percent = (share: number): string => `${(share * 100).toFixed(1)} %`;

/** A move may send so much again after a fault that both memory files survive. */
const sentAgainShareMax = 0.1;
/** A move should go on so soon after a restart of what leads it. */
const goesOnMsMax = 5_000;
/** A run should take no longer, booting its guest included. */
const runMsMax = 90_000;

/** What the target had received dies with its host or VMM, and has to come again. */
const diedWithTarget = ({ victim, fault }: ResultLine): boolean =>
  ['target-host', 'target-vmm'].includes(victim) && ['sigkill', 'oom'].includes(fault);

/** What a completed move sent again, by what one without a fault sends; null: not comparable. */
function sentAgainShare(line: ResultLine): number | null {
  const { outcome, bytesSent, bytesSentAgain } = line;
  if (outcome !== 'completed' || bytesSentAgain === null || diedWithTarget(line)) return null;
  return bytesSentAgain / Math.max(1, bytesSent - bytesSentAgain);
}

/** Median and worst; empty without figures. */
export const medianAndWorst = (
  figures: readonly number[], text: (figure: number) => string,
): string =>
  (figures.length === 0 ? '' : `${text(quantile(figures, 0.5))}, ${text(Math.max(...figures))}`);

/** How many runs ended how. */
export function endsOf(lines: readonly Pick<ResultLine, 'outcome'>[]): string {
  const ends = new Map<string, number>();
  for (const { outcome } of lines) ends.set(outcome, (ends.get(outcome) ?? 0) + 1);
  return [...ends].toSorted(([a], [b]) => a.localeCompare(b))
    .map(([outcome, times]) => `${times} ${outcome}`).join(', ');
}

/** The same for a page. The commands' summaries keep the released value, which programs read. */
export const outcomesOf = (lines: readonly Pick<ResultLine, 'outcome'>[]): string =>
  endsOf(lines).replace('booted-anew', 'booted cold');

export const groupedBy = <L>(lines: readonly L[], nameOf: (line: L) => string): [string, L[]][] =>
  [...Map.groupBy(lines, nameOf)].toSorted(([a], [b]) => a.localeCompare(b));

function tableBy(
  name: string, lines: readonly ResultLine[], nameOf: (line: ResultLine) => string,
): string[] {
  return [...markdownTable(
    [name, 'cells', 'outcomes', 'guest answers after', 'ended after', 'sent again if completed'],
    groupedBy(lines, nameOf).map(([group, of]) => [
      group, of.length, outcomesOf(of),
      medianAndWorst(known(of.map(({ recoveredMs }) => recoveredMs)), seconds),
      medianAndWorst(known(of.map(({ endedMs }) => endedMs)), seconds),
      medianAndWorst(known(of.map(sentAgainShare)), percent),
    ])), ''];
}

/** The last run of each cell that can still be tried. */
const latestOf = (lines: readonly ResultLine[]): ResultLine[] =>
  [...new Map(lines.filter((line) => obstacleOf(line) === null)
    .map((line) => [nameOfCell(line), line])).values()];

const largest = (figures: readonly number[]): number => Math.max(0, ...figures);

/** What must never be, counted: a row each. */
const counted: Readonly<Record<string, (runs: readonly ResultLine[]) => number>> = {
  'copies effective at once, at most': (runs) =>
    largest(runs.map(({ effectiveMax }) => effectiveMax)),
  'copies running at once, at most (except beyond a frozen or skewed lease)': (runs) =>
    largest(runs.map(({ runningCopiesMax }) => runningCopiesMax)),
  'guests or migrations that did not recover': (runs) =>
    runs.filter(({ outcome }) => outcome === 'stuck' || outcome === 'down').length,
  'acknowledged writes lost': (runs) =>
    runs.reduce((sum, { lostWrites }) => sum + (lostWrites ?? 0), 0),
  'guests damaged': (runs) => withViolation(runs, 'damaged'),
  'runs that left something of the VM on another host': (runs) =>
    withViolation(runs, 'left behind'),
};
const withViolation = (runs: readonly ResultLine[], words: string): number =>
  runs.filter(({ violations }) => violations.some((what) => what.includes(words))).length;

const badRun = (line: ResultLine): string =>
  `- ${nameOfCell(line)} (${line.commit}): ${line.violations.join('; ')}`;

const firstOf = (names: readonly string[], count: number): string =>
  names.slice(0, count).join('; ') + (names.length > count ? '; and others' : '');

function goalsText({ kind, open, impossible }: GoalCount): string[] {
  const reasons = Map.groupBy(impossible, ({ reason }) => reason);
  return [
    `### ${kind}`, '',
    open.length === 0 ? 'All covered.'
      : `Never run, ${open.length}: ${firstOf(open, openListedMax)}.`,
    '',
    ...[...reasons].map(([reason, goals]) =>
      `- impossible, ${goals.length} (${reason}): ${
        firstOf(goals.map(({ goal }) => goal), impossibleListedMax)}`),
    ...(impossible.length === 0 ? [] : ['']),
  ];
}

/** Completed moves that sent too much again, the worst first. */
function sentTooMuch(runs: readonly ResultLine[]): string[] {
  const found = runs.map((line) => ({ line, share: sentAgainShare(line) ?? 0 }))
    .filter(({ share }) => share > sentAgainShareMax).toSorted((a, b) => b.share - a.share);
  return found.length === 0 ? ['None.'] : found.map(({ line, share }) =>
    `- ${nameOfCell(line)} (${line.commit}): ${percent(share)}, ${megabytes(
      line.bytesSentAgain ?? 0)}`);
}

/** Moves that ended at their source, although what the target had received was still there. */
function stayedInVain(runs: readonly ResultLine[]): string[] {
  const found = runs.filter((line) => line.outcome === 'stayed' && !diedWithTarget(line)
    && wayTo(line.phase)?.victim !== 'target-vmm');
  return found.length === 0 ? ['None.'] : found.map((line) =>
    `- ${nameOfCell(line)} (${line.commit}): ${line.told}; ${megabytes(line.bytesSent)} sent`);
}

/** How soon moves go on when Temporal or a control worker was killed and is back. */
function goingOn(runs: readonly ResultLine[]): string[] {
  const known = runs.flatMap((line) => {
    const isRestart = ['temporal', 'control-worker'].includes(line.victim)
      && ['sigkill', 'oom'].includes(line.fault) && line.took !== false;
    return isRestart && typeof line.goesOnMs === 'number' ? [{ line, ms: line.goesOnMs }] : [];
  });
  if (known.length === 0) return ['Not measured.'];
  const slow = known.filter(({ ms }) => ms > goesOnMsMax).toSorted((a, b) => b.ms - a.ms);
  return [
    `${known.length} runs measured: ${medianAndWorst(known.map(({ ms }) => ms), seconds)} (median, `
      + `worst). Longer than ${seconds(goesOnMsMax)}:`, '',
    ...(slow.length === 0 ? ['None.'] : slow.map(({ line, ms }) =>
      `- ${nameOfCell(line)} (${line.commit}): ${seconds(ms)}`)),
  ];
}

/** Where the time of long runs went: the two largest parts of each. */
function longRuns(runs: readonly ResultLine[]): string[] {
  const found = runs.filter(({ wholeMs }) => wholeMs > runMsMax)
    .toSorted((a, b) => b.wholeMs - a.wholeMs);
  return found.length === 0 ? ['None.'] : found.map((line) => {
    const parts = Object.entries(line.partsMs ?? {}).toSorted(([, a], [, b]) => b - a).slice(0, 2);
    return `- ${nameOfCell(line)} (${line.commit}): ${seconds(line.wholeMs)}, including ${
      parts.map(([part, ms]) => `${part} ${seconds(ms)}`).join(', ')}`;
  });
}

/** Text of docs/measurements/`name`.md for the text of the file of results. */
export function coveragePage(
  results: string, { name, title }: { readonly name: string; readonly title: string },
): string {
  const all = linesOf(results, resultLine);
  const runs = all.filter(wasTried);
  const latest = latestOf(runs);
  const bad = latest.filter(({ violations }) => violations.length > 0);
  const mended = runs.filter((line) => line.violations.length > 0
    && !latest.includes(line) && !bad.some((last) => nameOfCell(last) === nameOfCell(line)));
  const cells = cellsOf({ victims: [], phases: [], faults: [] });
  const counts = goalCounts(cells, coveredBy(runs));
  const commits = new Set(runs.map(({ commit }) => commit));
  const untried = all.filter((line) => isCell(line) && !wasTried(line)).length;
  const idle = runs.filter(({ took }) => took === false).length;
  const isWholeSeen = ({ beaconCount }: ResultLine): boolean => beaconCount !== undefined;
  const halfSeen = runs.filter((line) => !isWholeSeen(line)).length;
  return [
    `# ${title}`, '',
    `Generated from [${name}.jsonl](${name}.jsonl) by \`node infra/docs/generate.mjs\`;`,
    '[the guide](../testing/faults.md) explains the terms.', '',
    `${runs.length} runs with a fault on ${commits.size} commits, ${coveredBy(runs).size} cells; `
      + `${outcomesOf(runs)}. Not counted: ${untried} runs in which the phase was not reached or `
      + `the lab failed. In ${idle} of the counted runs, the victim of \`oom\` allocated nothing `
      + 'and survived.', '',
    ...markdownTable(['check', 'latest run of each cell', 'all runs'],
      Object.entries(counted).map(([what, count]) => [what, count(latest), count(runs)])), '',
    ...(halfSeen === 0 ? [] : [
      `${halfSeen} runs did not check for orphaned VMMs and guards, or for a guest counter that `
        + 'went backwards. That includes the latest run of '
        + `${coveredBy(latest).size - coveredBy(latest.filter(isWholeSeen)).size} cells.`, '']),
    ...markdownTable(['combination', 'covered', 'of', 'impossible'],
      counts.map((one) => [one.kind, one.covered, one.possible, one.impossible.length])), '',
    '## Violations in the latest run of a cell', '',
    ...(bad.length === 0 ? ['None.'] : bad.map(badRun)), '',
    '## Violations that did not recur when the cell was rerun', '',
    ...(mended.length === 0 ? ['None.'] : mended.map(badRun)), '',
    `## Completed migrations that resent more than ${percent(sentAgainShareMax)}`, '',
    'From here on, only the latest run of each cell counts. Figures of resent data leave out',
    'faults that destroyed what the target had received.', '',
    ...sentTooMuch(latest), '',
    '## Migrations that were aborted although both memory files survived', '',
    ...stayedInVain(latest), '',
    '## Time to resume after a restart of Temporal or a control worker', '',
    ...goingOn(latest), '',
    `## Runs longer than ${seconds(runMsMax)}`, '',
    ...longRuns(latest), '',
    '## Outcomes', '',
    'Figures are median and worst. Times count from the end of the fault, and resent data is',
    'relative to an undisturbed migration. For records without `bytesChanged` it includes new',
    'guest writes and data sent while the migration was held at a fault point.', '',
    ...tableBy('fault', latest, ({ fault }) => fault),
    ...tableBy('victim', latest, ({ victim }) => victim),
    ...tableBy('stage', latest, ({ phase }) => stageOf(phase)),
    '## Coverage gaps', '',
    ...counts.flatMap(goalsText),
  ].join('\n');
}
