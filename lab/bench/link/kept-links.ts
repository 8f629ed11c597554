/**
 * Series of `npm run bench -- link … --keep`: a line each in docs/measurements/links.jsonl, of
 * which `node infra/docs/generate.mjs` makes a page and its chart.
 */
import { appendFileSync } from 'node:fs';
import { z } from 'zod';
import { markdownTable } from '../../../lib/table.ts';
import { resultsFile } from '../../installed-files.ts';
import { barChart } from '../bar-chart.ts';
import type { Panel } from '../bar-chart.ts';
import { latestOf, origin } from '../kept-series.ts';
import { linkFigure, nameOf } from './summary.ts';
import type { LinkFigure } from './summary.ts';

const keptLink = origin.extend({
  /** What the link carries, headers included; null: no limit. */
  linkBytesPerSecond: z.number().nullable(),
  /** Runs that don't count, and the machine's load average at the end. */
  lateRuns: z.int(), load: z.number(),
  figures: z.array(linkFigure),
});
export type KeptLink = z.infer<typeof keptLink>;

/** Adds a series to the kept ones. */
export function keepLink(kept: KeptLink): void {
  appendFileSync(resultsFile('docs/measurements', 'links.jsonl'), `${JSON.stringify(kept)}\n`);
}

const megabits = (bytesPerSecond: number): string =>
  (bytesPerSecond * 8e-6).toFixed(bytesPerSecond < 125e6 ? 1 : 0);
const percent = (part: number, digits = 1): string => `${(part * 100).toFixed(digits)} %`;

/** By their titles; null where a contender has no such figure. */
const columns: Record<string, (figure: LinkFigure, link: number | null) => string | null> = {
  contender: nameOf,
  runs: ({ runs, distrust }) => `${runs}${distrust === null ? '' : ' (late)'}`,
  'Mbit/s': ({ runs, bytesPerSecond, bytesPerSecondMin: min, bytesPerSecondMax: max }) =>
    megabits(bytesPerSecond) + (runs === 1 ? '' : ` (${megabits(min)} to ${megabits(max)})`),
  'of the link': (figure, link) => (link === null ? null : percent(figure.bytesPerSecond / link)),
  'of iperf3': ({ ofIperf3 }) => (ofIperf3 === null ? null : percent(ofIperf3)),
  'CPU s/GB': ({ cpuSecondsPerGigabyte }) => cpuSecondsPerGigabyte.toFixed(2),
  connections: ({ connections, connectionCount, reason, foundAfterSeconds: seconds }) =>
    (seconds === undefined || connections !== null ? null
      : `${connectionCount} (${reason}) after ${seconds.toFixed(1)} s`),
  'loss, jitter seen': ({ lostPart, jitterMs = 0 }) =>
    (lostPart === undefined ? null : `${percent(lostPart, 2)}, ${jitterMs.toFixed(1)} ms`),
  'foreground p50, p99': ({ foregroundMsP50: p50, foregroundMsP99: p99 = 0 }) =>
    (p50 === undefined ? null : `${p50.toFixed(0)}, ${p99.toFixed(0)} ms`),
  Jain: ({ jain }) => jain?.toFixed(3) ?? null,
};

/** Lines of a Markdown table, without the columns that nobody has a figure for. Pure. */
export function linkTable({ figures, linkBytesPerSecond: link }: KeptLink): string[] {
  const shown = Object.entries(columns)
    .filter(([, cell]) => figures.some((figure) => cell(figure, link) !== null));
  return markdownTable(shown.map(([title]) => title),
    figures.map((figure) => shown.map(([, cell]) => cell(figure, link) ?? '-')));
}

const panelOf = ({ command, figures }: KeptLink): Panel => ({
  // The bars name the contenders.
  title: command.replaceAll(/ --(?:contenders|lanes|connections|runs) \S+/g, ''),
  text: (value) => `${megabits(value)} Mbit/s`,
  bars: figures.map((one) => ({
    name: nameOf(one), isOwn: one.contender === 'tls' && one.connections === null,
    figure: { median: one.bytesPerSecond, min: one.bytesPerSecondMin, max: one.bytesPerSecondMax },
  })),
});

/** The page and its chart, by their paths; of a command the last series counts. Pure. */
export function linkPages(text: string): Record<string, string> {
  const series = latestOf(text, keptLink);
  return {
    'docs/measurements/links.md': [
      '# Link series', '',
      'Generated from [links.jsonl](links.jsonl) by `node infra/docs/generate.mjs`; the benchmark',
      'adds to it with `--keep`. Figures are medians, with their range;',
      '`npm run bench -- link --help` explains them. Runs in which the link emulator was',
      'late are left out. A contender with only such runs is marked `late`: its link had more',
      'jitter than configured.', '',
      ...series.flatMap((one) => [
        `## \`npm run bench -- ${one.command}\``, '',
        `${one.date}, commit ${one.commit}, ${one.machine}, load ${one.load}.${one.lateRuns === 0
          ? '' : ` Runs in which the emulator was late: ${one.lateRuns}.`}`,
        '', ...linkTable(one), '',
      ]),
      '## Chart', '', '![Goodput of each series](links.svg)', '',
    ].join('\n'),
    'docs/measurements/links.svg': barChart(series.map(panelOf)),
  };
}
