/** Results of a campaign between sites: a JSON line a run, and the page that sums them up. Pure. */
import { z } from 'zod';
import { markdownTable } from '../../../lib/table.ts';
import { groupedBy, medianAndWorst, outcomesOf, seconds } from '../coverage-page.ts';
import { known, linesOf, withoutFolders } from '../results.ts';
import {
  isSiteFault, isSitePhase, isSiteVictim, nameOfSiteCell, obstacleOfSite, siteCellsOf, siteGoals,
} from './cells.ts';
import type { SiteCell, SiteFault, SitePhase, SiteVictim } from './cells.ts';
import type { SiteRunRecord } from './run.ts';

const word = <T extends string>(isOne: (text: string) => text is T) =>
  z.string().refine(isOne).transform((text) => text as T);

/** One line of the file. */
export const siteRunLine = z.looseObject({
  kind: z.literal('site-run'), commit: z.string(), seed: z.int(),
  /** Between any two sites. */
  rttMs: z.number(), lossShare: z.number(),
  phase: word<SitePhase>(isSitePhase), victim: word<SiteVictim>(isSiteVictim),
  fault: word<SiteFault>(isSiteFault),
  outcome: z.string(), violations: z.array(z.string()), guestVerified: z.boolean(),
  vcpuRunningMax: z.number(), effectiveMax: z.number(),
  // JSON has no NaN: what could not be read back is null.
  lostWrites: z.number().nullable(), beaconCount: z.int(),
  recoveredMs: z.number().nullable(), endedMs: z.number().nullable(),
  from: z.string(), to: z.string().nullable(), told: z.string(), wholeMs: z.number(),
  partsMs: z.record(z.string(), z.number()),
});
export type SiteRunLine = z.infer<typeof siteRunLine>;

/** A record as it is written. */
export function siteLineOf(
  { cell, lostWrites, told, violations, ...rest }: SiteRunRecord,
  surroundings: Pick<SiteRunLine, 'commit' | 'seed' | 'rttMs' | 'lossShare'>,
): SiteRunLine {
  return {
    kind: 'site-run', ...surroundings, ...cell, ...rest, violations: violations.map(withoutFolders),
    told: withoutFolders(told), lostWrites: Number.isNaN(lostWrites) ? null : lostWrites,
  };
}

/** False where the moment was not reached or the lab failed. */
export const wasSiteTried = ({ outcome }: SiteRunLine): boolean =>
  outcome !== 'not-reached' && outcome !== 'lab-failed';

const tableBy = (
  name: keyof SiteCell, lines: readonly SiteRunLine[],
): string[] => [...markdownTable(
  [name, 'runs', 'outcomes', 'guest answers after', 'one site owns it after'],
  groupedBy(lines, (line) => line[name]).map(([group, of]) => [
    group, of.length, outcomesOf(of),
    medianAndWorst(known(of.map(({ recoveredMs }) => recoveredMs)), seconds),
    medianAndWorst(known(of.map(({ endedMs }) => endedMs)), seconds),
  ])), ''];

/** What is left to be tried: pairs that some cell could still serve, by kind. */
function openGoals(tried: readonly SiteCell[]): string[] {
  const served = new Set(tried.flatMap((cell) => [...siteGoals(cell).keys()]));
  const possible = siteCellsOf({ victims: [], phases: [], faults: [] })
    .filter((cell) => obstacleOfSite(cell) === null);
  const goals = [...new Set(possible.flatMap((cell) => [...siteGoals(cell).keys()]))];
  const kinds = Map.groupBy(goals, (goal) => goal.slice(0, goal.indexOf(':')));
  return markdownTable(['combination', 'covered', 'of'], [...kinds].map(([kind, of]) =>
    [kind, of.filter((goal) => served.has(goal)).length, of.length]));
}

const badRun = (line: SiteRunLine): string =>
  `- ${nameOfSiteCell(line)} (${line.commit}): ${line.violations.join('; ')}`;

const counted = (count: number, name: string): string =>
  `${count} ${name}${count === 1 ? '' : 's'}`;

/** How far apart the sites were, and in how many runs. */
const distancesOf = (runs: readonly SiteRunLine[]): string =>
  groupedBy(runs, ({ rttMs, lossShare }) => `${rttMs} ms and ${lossShare * 100} % lost`)
    .map(([distance, of]) => `${distance} (${counted(of.length, 'run')})`).join(', ');

/** Text of docs/measurements/faults-sites.md for the text of the file of results. */
export function sitesPage(results: string): string {
  const all = linesOf(results, siteRunLine);
  const runs = all.filter(wasSiteTried);
  const head = [
    '# Fault results between sites', '',
    'Generated from [faults-sites.jsonl](faults-sites.jsonl) by `node infra/docs/generate.mjs`;',
    '[the guide](../testing/faults.md#between-sites) explains the terms.', '',
  ];
  if (runs.length === 0) return [...head, 'No run yet.', ''].join('\n');
  const last = new Map(runs.map((line) => [nameOfSiteCell(line), line]));
  const bad = [...last.values()].filter(({ violations }) => violations.length > 0);
  const mended = runs.filter((line) => line.violations.length > 0
    && last.get(nameOfSiteCell(line))?.violations.length === 0);
  const largest = (of: (line: SiteRunLine) => number): number => Math.max(...runs.map(of));
  const commits = new Set(runs.map(({ commit }) => commit));
  return [
    ...head,
    `${counted(runs.length, 'run')} with a fault, of ${counted(last.size, 'cell')} and ${
      counted(commits.size, 'commit')}: ${outcomesOf(runs)}. Round trip and loss between any two `
      + `sites: ${distancesOf(runs)}. Not counted: ${counted(all.length - runs.length, 'run')} in `
      + 'which the phase was not reached or the lab failed.', '',
    `Worst case: ${largest((line) => line.vcpuRunningMax)} copy running and `
      + `${largest((line) => line.effectiveMax)} effective at once, `
      + `${runs.reduce((sum, line) => sum + (line.lostWrites ?? 0), 0)} acknowledged writes lost.`,
    '', ...openGoals(runs), '',
    '## Violations in the latest run of a cell', '',
    ...(bad.length === 0 ? ['None.'] : bad.map(badRun)), '',
    '## Violations that did not recur when the cell was rerun', '',
    ...(mended.length === 0 ? ['None.'] : mended.map(badRun)), '',
    '## Outcomes', '',
    'Times are median and worst, counted from the end of the fault.', '',
    ...tableBy('phase', runs), ...tableBy('victim', runs), ...tableBy('fault', runs),
  ].join('\n');
}
