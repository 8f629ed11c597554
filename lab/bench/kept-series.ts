/**
 * Series of `npm run bench -- … --keep`: a line each in docs/measurements/moves.jsonl;
 * `node infra/docs/generate.mjs` makes the page and its charts of them. Of a command the last one
 * counts. All but `keepSeries` and `originOf` is pure.
 */
import { appendFileSync } from 'node:fs';
import { cpus, release } from 'node:os';
import { basename } from 'node:path';
import { z } from 'zod';
import { formatBytes } from '../../contracts/units.ts';
import { markdownTable } from '../../lib/table.ts';
import { commitOf } from '../faults/campaign-run.ts';
import { resultsFile } from '../installed-files.ts';
import { barChart } from './bar-chart.ts';
import type { Panel } from './bar-chart.ts';
import type { RunRecord } from './measure.ts';
import { summariseRuns } from './summary.ts';

const figure = z.object({ median: z.number(), min: z.number(), max: z.number() });
/** Where a kept series comes from. */
export const origin = z.object({
  command: z.string(), date: z.iso.date(), commit: z.string(), machine: z.string(),
});
const keptSeries = origin.extend({
  engines: z.array(z.object({
    engine: z.string(), runs: z.number(), completed: z.number(), linkLate: z.number(),
    figures: z.object({
      wholeMs: figure, serviceMs: figure, totalMs: figure, downtimeMs: figure,
      outsideGapMsMax: figure, wireBytes: figure, cpuSeconds: figure,
    }).partial(),
  })),
});
type KeptSeries = z.infer<typeof keptSeries>;
type Kept = KeptSeries['engines'][number];
type FigureName = keyof Kept['figures'];

const keptFile = 'docs/measurements/moves.jsonl';

/** What was typed after `bench --`, without what says only where results go. */
export const commandOf = (words: readonly string[]): string =>
  words.filter((word, index) => !['--json', '--keep', '--out'].includes(word)
    && words[index - 1] !== '--out').join(' ');

/** Of a series that these words ask for here and now. */
export const originOf = (words: readonly string[]): z.infer<typeof origin> => ({
  command: commandOf(words), date: new Date().toISOString().slice(0, 10), commit: commitOf(),
  machine: `${cpus().length} cores (${cpus()[0]?.model ?? 'unknown'}), Linux ${release()}`,
});

/** The last series of each command in a file of them. */
export function latestOf<T extends { command: string }>(text: string, shape: z.ZodType<T>): T[] {
  const series = text.split('\n').filter((line) => line !== '')
    .map((line) => shape.parse(JSON.parse(line)));
  return [...new Map(series.map((one) => [one.command, one])).values()];
}

/** Adds a series to the kept ones: a row for each engine, and each kind of move that it made. */
export function keepSeries<T extends RunRecord>(
  words: readonly string[], records: readonly T[], kindOf?: (record: T) => string,
): void {
  const nameOf = (record: T): string =>
    (kindOf === undefined ? record.engine : `${record.engine}, ${kindOf(record)}`);
  const engines = [...Map.groupBy(records, nameOf)]
    .map(([engine, own]) => ({ ...summariseRuns(own).engines[0], engine }));
  const kept: KeptSeries = keptSeries.parse({ ...originOf(words), engines });
  appendFileSync(resultsFile('docs/measurements', basename(keptFile)), `${JSON.stringify(kept)}\n`);
}

const seconds = (ms: number): string => `${(ms / 1000).toFixed(2)} s`;
const millis = (ms: number): string => `${ms.toFixed(0)} ms`;
interface Column { name: FigureName; title: string; text: (value: number) => string }
const columns: readonly Column[] = [
  { name: 'totalMs', title: 'transfer time', text: seconds },
  { name: 'downtimeMs', title: 'downtime', text: millis },
  { name: 'outsideGapMsMax', title: 'outside gap', text: millis },
  { name: 'wireBytes', title: 'on the wire', text: formatBytes },
  { name: 'cpuSeconds', title: 'CPU', text: (value) => `${value.toFixed(1)} s` },
];
const compared = columns.filter(({ name }) => name !== 'cpuSeconds');
const fromRequest: readonly Column[] = [
  { name: 'wholeMs', title: 'request to end', text: seconds },
  { name: 'serviceMs', title: 'request to service', text: seconds },
];
/** Not every series has recorded the times from the request. */
const leadingColumns = ({ engines }: KeptSeries): Column[] =>
  fromRequest.filter(({ name }) => engines.some(({ figures }) => name in figures));

const isOwn = ({ engine }: Kept): boolean => engine.startsWith('direct');
const chartOf = (index: number): string => `moves-${index + 1}.svg`;
const goodRunsOf = ({ runs, completed, linkLate }: Kept): string =>
  `${completed} of ${runs - linkLate}`;

const rowOf = (kept: Kept, shownColumns: readonly Column[]): string[] =>
  [kept.engine, goodRunsOf(kept), ...shownColumns.map(({ name, text }) => {
    const shown = kept.figures[name];
    return shown === undefined ? '-'
      : `${text(shown.median)} (${text(shown.min)} to ${text(shown.max)})`;
  })];

function tableOf(series: KeptSeries): readonly string[] {
  const shownColumns = [...leadingColumns(series), ...columns];
  return markdownTable(['engine', 'good runs', ...shownColumns.map(({ title }) => title)],
    series.engines.map((kept) => rowOf(kept, shownColumns)));
}

const panelsOf = (series: KeptSeries): Panel[] =>
  [...leadingColumns(series), ...compared].map(({ name, title, text }) => ({
    title, text, bars: series.engines.map((one) =>
      ({ name: one.engine, figure: one.figures[name] ?? null, isOwn: isOwn(one) })),
  }));

const overviewMarks = ['<!-- generated from measurements/moves.jsonl -->', '<!-- end -->'] as const;

/** A figure of ours, and what part that is of the lowest of any peer. */
function beside(own: Kept, peers: readonly Kept[], { name, text }: Column): string {
  const median = own.figures[name]?.median;
  if (median === undefined) return '-';
  const best = Math.min(...peers.map(({ figures }) => figures[name]?.median ?? Infinity));
  return best === Infinity ? text(median) : `${text(median)} (${(median / best).toFixed(2)})`;
}

function overviewRows({ command, date, engines }: KeptSeries, index: number): string[][] {
  const kindOf = ({ engine }: Kept): string | undefined => engine.split(', ')[1];
  return engines.filter(isOwn).map((own, row) => {
    const peers = engines.filter((one) => !isOwn(one) && kindOf(one) === kindOf(own));
    const series = `[${index + 1}](${chartOf(index)}), ${date}: \`${command}\``;
    return [
      row === 0 ? series : '', kindOf(own) ?? '', goodRunsOf(own),
      ...compared.map((column) => beside(own, peers, column)),
    ];
  });
}

/** `page` with a table of all series between its marks. */
export function withOverview(page: string, text: string): string {
  const latest = latestOf(text, keptSeries);
  const [begin, end] = overviewMarks;
  if (!page.includes(begin) || !page.includes(end)) throw new Error(`no ${begin} … ${end}`);
  return [
    page.slice(0, page.indexOf(begin) + begin.length), '',
    `Machines: ${[...new Set(latest.map(({ machine }) => machine))].join('; ')}.`, '',
    ...markdownTable([
      'chart, date, `npm run bench --`', 'trip', 'good runs', ...compared.map(({ title }) => title),
    ], latest.flatMap(overviewRows)),
    '', page.slice(page.indexOf(end)),
  ].join('\n');
}

/** The page and its charts, by their paths. */
export function seriesPages(text: string): Record<string, string> {
  const latest = latestOf(text, keptSeries);
  const sections = latest.flatMap((one, index) => [
    `## \`npm run bench -- ${one.command}\``, '',
    `${one.date}, commit ${one.commit}, ${one.machine}.`, '',
    ...tableOf(one), '',
    `![Medians of each engine, with their spread](${chartOf(index)})`, '',
  ]);
  return {
    'docs/measurements/moves.md': [
      '# Migration series', '',
      'Generated from [moves.jsonl](moves.jsonl) by `node infra/docs/generate.mjs`; a benchmark',
      'adds to it with `--keep`. Figures are medians of verified runs, with their range; see the',
      '[method](../benchmarks.md#method). `direct` is NovaCron.',
      '', ...sections,
    ].join('\n'),
    ...Object.fromEntries(latest.map((one, index) =>
      [`docs/measurements/${chartOf(index)}`, barChart(panelsOf(one))])),
  };
}
