/** `npm run faults -- sites …`: four sites, a VM that goes between them, and faults meanwhile. */
import { randomInt } from 'node:crypto';
import { join } from 'node:path';
import type { Command } from 'commander';
import { tableRow } from '../../../lib/table.ts';
import { count, listOf, milliseconds, minutes, oneOf, share } from '../../bench/options.ts';
import { resultsFile } from '../../installed-files.ts';
import type { Lab } from '../../lab.ts';
import { keepEvidence } from '../evidence.ts';
import { Results } from '../results.ts';
import {
  commitOf, commitsSince, listCells, onInterrupt, progressTo, secondsText, seedOf,
} from '../campaign-run.ts';
import {
  nameOfSiteCell, obstacleOfSite, siteCellsInBreadth, siteCellsOf, siteFaults, sitePhases,
  siteVictims,
} from './cells.ts';
import type { SiteCell, SiteFault, SitePhase, SiteVictim } from './cells.ts';
import { SitesGround } from './ground.ts';
import { siteLineOf, siteRunLine, wasSiteTried } from './results.ts';
import type { SiteRunLine } from './results.ts';
import { SiteRun } from './run.ts';
import type { SiteRunRecord } from './run.ts';

interface Flags {
  readonly seed: number;
  readonly runs: number;
  readonly minutes: number;
  readonly rtt: number;
  readonly loss: number;
  readonly victim: SiteVictim[];
  readonly phase: SitePhase[];
  readonly fault: SiteFault[];
  readonly resume: boolean;
  readonly since?: string;
  readonly list: boolean;
  readonly out: string;
  readonly logs?: string;
  readonly json: boolean;
}

const textOf = (line: SiteRunLine): string => tableRow([
  nameOfSiteCell(line), line.outcome,
  `answers ${secondsText(line.recoveredMs)}`,
  `over ${secondsText(line.endedMs)}`, `${line.from} to ${line.to ?? '-'}`,
  `copies ${line.vcpuRunningMax}`,
  ...(line.outcome === 'lab-failed' ? [line.told] : []),
  ...line.violations.map((what) => `\n    ! ${what}`),
], { widths: [52, 12, 16, 14] });

/** A run that the lab, not the product, has spoilt. */
const spoilt = (cell: SiteCell, error: unknown, wholeMs: number): SiteRunRecord => ({
  cell, outcome: 'lab-failed', violations: [], guestVerified: false, vcpuRunningMax: 0,
  effectiveMax: 0, lostWrites: 0, beaconCount: 0, recoveredMs: null, endedMs: null, from: '-',
  to: null, told: (error instanceof Error ? error.message : String(error)).slice(0, 400), wholeMs,
  partsMs: {},
});

interface Sitting {
  readonly cells: readonly SiteCell[];
  readonly flags: Flags;
  readonly interrupted: AbortSignal;
  readonly tell: (what: string) => void;
  readonly onLab: (lab: Lab) => void;
  readonly onRecord: (record: SiteRunRecord) => void;
}

/** Runs the cells in one lab, which is raised anew when a run leaves it damaged. */
async function runCells({ cells, flags, ...sitting }: Sitting): Promise<void> {
  const { tell, interrupted } = sitting;
  const endMs = performance.now() + flags.minutes * 60_000;
  const distance = { rttMs: flags.rtt, lossShare: flags.loss, seed: flags.seed };
  let ground: SitesGround | null = null;
  try {
    for (const cell of cells) {
      if (interrupted.aborted || performance.now() > endMs) return;
      const begunMs = performance.now();
      let record: SiteRunRecord;
      try {
        if (ground === null) tell('raising four sites');
        ground ??= await SitesGround.raise(distance, sitting.onLab, tell);
        record = await new SiteRun(ground, cell, tell).go();
      } catch (error) {
        record = spoilt(cell, error, Math.round(performance.now() - begunMs));
      }
      if (interrupted.aborted) return;
      sitting.onRecord(record);
      if (ground === null) continue;
      if (record.violations.length === 0 && record.outcome !== 'lab-failed') {
        if (record.outcome === 'booted-anew') await ground.greetAnew();
        continue;
      }
      const { logs } = flags;
      if (logs !== undefined) {
        const { middle, large } = ground.sites;
        middle.keepLogs(join(logs, middle.id));
        for (const site of large) await keepEvidence(site, join(logs, site.lab.id));
      }
      tell('taking the sites down');
      await ground.lower();
      ground = null;
    }
  } finally {
    await ground?.lower();
  }
}

async function sit(flags: Flags): Promise<void> {
  const { seed, json, victim, phase, fault, rtt, loss } = flags;
  const chosen = siteCellsOf({ victims: victim, phases: phase, faults: fault });
  if (flags.list) {
    return listCells(chosen, { json, nameOf: nameOfSiteCell, obstacleOf: obstacleOfSite });
  }
  const commit = commitOf();
  const results = new Results(flags.out);
  const counting = new Set(flags.since === undefined ? [] : commitsSince(flags.since)).add(commit);
  const tried = flags.resume ? results.of(counting, siteRunLine)
    .filter((line) => wasSiteTried(line)
      && (line.violations.length === 0 || line.commit === commit)) : [];
  const done = new Set(tried.map(nameOfSiteCell));
  const left = chosen.filter((cell) =>
    obstacleOfSite(cell) === null && !done.has(nameOfSiteCell(cell)));
  const cells = siteCellsInBreadth(left, { seed, tried, count: flags.runs });
  const interrupt = new AbortController();
  const labs: Lab[] = [];
  onInterrupt(interrupt, () => Promise.allSettled(labs.map((lab) => lab.lower())));
  const tell = progressTo(process.stderr);
  tell(`seed ${seed}, commit ${commit}, ${cells.length} runs, results in ${flags.out}`);
  await runCells({
    cells, flags, interrupted: interrupt.signal, tell, onLab: (lab) => void labs.push(lab),
    onRecord: (record) => {
      const line = siteLineOf(record, { commit, seed, rttMs: rtt, lossShare: loss });
      results.add(line);
      if (line.violations.length > 0) process.exitCode = 1;
      process.stdout.write(`${json ? JSON.stringify(line) : textOf(line)}\n`);
    },
  });
}

/** Adds the command to that of the campaign inside a site. */
export function addSitesCommand(program: Command): void {
  program.command('sites')
    .description('The same between sites: two with three machines each and two that only vote, far '
      + 'from each other, and a VM that moves, fails over and goes back')
    .option('--seed <n>', 'order of the cells, and losses', seedOf, randomInt(2 ** 32))
    .option('--runs <n>', 'runs of this sitting', count, 8)
    .option('--minutes <n>', 'begin no run later than this', minutes, 600)
    .option('--rtt <ms>', 'round trip between any two sites', milliseconds, 20)
    .option('--loss <share>', 'lost between any two sites, 0 to 1', share, 0)
    .option('--victim <list>', `of ${siteVictims.join(',')}`, listOf(oneOf(siteVictims)), [])
    .option('--phase <list>', `of ${sitePhases.join(',')}`, listOf(oneOf(sitePhases)), [])
    .option('--fault <list>', `of ${siteFaults.join(',')}`, listOf(oneOf(siteFaults)), [])
    .option('--resume', 'leave out the cells that the file holds for this commit', false)
    .option('--since <commit>', 'with --resume: and for the commits from this one on')
    .option('--out <file>', 'results are added to this file',
      resultsFile('docs/measurements', 'faults-sites.jsonl'))
    .option('--logs <folder>', 'keep the logs of runs that go wrong')
    .option('--list', 'print the cells, and why some can\'t be tried', false)
    .option('--json', 'one JSON line a run', false)
    .action(async (flags: Flags) => await sit(flags));
}
