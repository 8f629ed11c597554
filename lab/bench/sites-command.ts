/**
 * `npm run bench -- sites`: how long a group of sites takes to decide, over emulated distances, and
 * how much of that the distance itself explains.
 */
import type { Command } from 'commander';
import { CodedError } from '../../contracts/failures.ts';
import type { SiteName, SiteVm } from '../../contracts/identity.ts';
import type { SiteClient } from '../../client/site-client.ts';
import { medianOfKnown } from '../../lib/quantile.ts';
import { tableRow } from '../../lib/table.ts';
import { loopback, openPortForwards } from '../port-forwards.ts';
import type { Lab } from '../lab.ts';
import { joinSites, siteAddress } from '../network/site-links.ts';
import { SiteProcesses } from '../sites.ts';
import { measureLoad } from './group/load.ts';
import type { LoadSample } from './group/load.ts';
import { LinkWatch } from './link/watch.ts';
import { count, listOf, milliseconds, oneOf, seconds, share } from './options.ts';
import { openOutput, tell, withLab } from './surroundings.ts';
import { shown } from './table.ts';

const explained = `
Each site is a process in a namespace of its own, with mutual TLS, signatures on everything and a
log that is synced. One client of site a, then one of site b, lets the group decide one event after
the other; its answer is signed by so many sites that one of them is honest.
Between request and answer lie four ways from site to site where the primary's own client asks
(proposal, prepare, commit, the other site's word), and one more at any other site: a is the
primary until it is slow, which loss may make it. \`beyondMs\` is the median without these ways;
aim: 15 ms.`;

/** Ways from site to site between a request at this site and its answer. */
const waysFrom = { a: 4, b: 5 } as const;
type Asked = keyof typeof waysFrom;

interface SitesFlags {
  readonly sites: number;
  readonly rtt: number[];
  readonly loss: number[];
  readonly seconds: number;
  readonly warmup: number;
  readonly runs: number;
  readonly json: boolean;
  readonly out?: string;
}

interface Distance {
  readonly rttMs: number;
  readonly lossShare: number;
}

/** One line of the results. */
export interface SitesRecord extends Distance, Omit<LoadSample, 'cpuMsPerCommit'> {
  readonly asked: Asked;
  readonly run: number;
  /** The median but for the ways between sites. */
  readonly beyondMs: number;
  /** Events that the group did not answer in 10 s; each may have happened. */
  readonly unanswered: number;
  /** Why the link emulator can't be believed; null when it can. */
  readonly distrust: string | null;
}

/** Medians over the runs that count, by distance and site. Pure. */
export function summariseSites(records: readonly SitesRecord[]) {
  const groups = Map.groupBy(records.filter(({ distrust }) => distrust === null),
    ({ rttMs, lossShare, asked }) => `${rttMs} ${lossShare} ${asked}`);
  return [...groups.values()].map((group) => {
    const [{ rttMs, lossShare, asked }] = group as [SitesRecord];
    const median = (name: 'p50Ms' | 'p99Ms' | 'beyondMs'): number | null =>
      medianOfKnown(group.map((record) => record[name]));
    return {
      rttMs, lossShare, asked, runs: group.length, p50Ms: median('p50Ms'), p99Ms: median('p99Ms'),
      beyondMs: median('beyondMs'), maxMs: Math.max(...group.map(({ maxMs }) => maxMs)),
      unanswered: group.reduce((sum, { unanswered }) => sum + unanswered, 0),
    };
  });
}

const layout = { widths: [6, 6, 6, 8, 15, 8, 8], right: [0, 1, 2, 3, 4, 5, 6] };
const header = tableRow(
  ['rtt ms', 'loss', 'asked', 'p50 ms', 'beyond the ways', 'p99 ms', 'max ms'], layout);
const textOf = (
  { rttMs, lossShare, asked, p50Ms, p99Ms, maxMs, beyondMs }:
    Omit<ReturnType<typeof summariseSites>[number], 'runs' | 'unanswered'>,
): string => tableRow([
  rttMs, `${lossShare * 100} %`, asked,
  ...[p50Ms, beyondMs, p99Ms, maxMs].map((value) => shown(value, 1)),
], layout);

/** Lets new VMs be entered, one after the other, and counts what is not answered. */
async function measure(
  client: SiteClient, { asked, run, interrupted, flags }: {
    readonly asked: Asked; readonly run: number; readonly interrupted: AbortSignal;
    readonly flags: SitesFlags;
  },
): Promise<LoadSample & { readonly unanswered: number }> {
  let [made, unanswered] = [0, 0];
  const commit = async (): Promise<void> => {
    made += 1;
    const vm = `${asked}/vm-${run}-${made}` as SiteVm;
    try {
      const { verdict } = await client.ask({ kind: 'create', vm, epoch: 0 });
      if (!verdict.accepted) throw new CodedError('internal', `${vm}: ${verdict.reason}`);
    } catch (error) {
      if (!(error instanceof CodedError && error.code === 'ownership/unreachable')) throw error;
      unanswered += 1;
    }
  };
  const sample = await measureLoad({
    commits: [commit], bytes: 0, pids: [], interrupted,
    seconds: flags.seconds, warmupSeconds: flags.warmup });
  return { ...sample, unanswered };
}

/** Sites at one distance from each other, and what their clients see. */
async function measureAt(
  distance: Distance, { lab, interrupted, flags, run }: {
    readonly lab: Lab; readonly interrupted: AbortSignal; readonly flags: SitesFlags;
    readonly run: number;
  },
): Promise<SitesRecord[]> {
  const [link] = await joinSites(lab, { ...distance, seed: run });
  const sites = await SiteProcesses.prepare(flags.sites, (index) => {
    const host = lab.host(index + 1);
    return {
      namespace: host.namespace, address: host.managementAddress, sitesAddress: siteAddress(host) };
  });
  try {
    await Promise.all(sites.names.map((name) => sites.start(name)));
    const names = Object.keys(waysFrom) as Asked[];
    const ports = await openPortForwards(lab, names.flatMap((name) =>
      sites.placesOf(name as SiteName)));
    const records: SitesRecord[] = [];
    for (const [index, asked] of names.entries()) {
      const client = await sites.clientOf(
        asked as SiteName, 'control', { address: loopback, port: ports[index] ?? 0 });
      const watch = link === undefined ? null : new LinkWatch(link);
      await watch?.begin();
      const { cpuMsPerCommit: _, ...sample } = await measure(
        client, { asked, run, interrupted, flags });
      const reading = await watch?.end();
      records.push({
        ...distance, asked, run, ...sample,
        beyondMs: sample.p50Ms - waysFrom[asked] * distance.rttMs / 2,
        distrust: reading?.distrust ?? null,
      });
    }
    return records;
  } finally {
    await sites.end();
  }
}

async function benchSites(flags: SitesFlags): Promise<void> {
  const output = openOutput(flags);
  const records: SitesRecord[] = [];
  tell(header);
  for (let run = 1; run <= flags.runs; run += 1) {
    for (const lossShare of flags.loss) {
      for (const rttMs of flags.rtt) {
        await withLab(flags.sites, async (lab, interrupted) => {
          const measured = await measureAt({ rttMs, lossShare }, { lab, interrupted, flags, run });
          for (const record of measured) {
            records.push(record);
            output.line(record, textOf(record) + (record.distrust === null
              ? '' : `  does not count: ${record.distrust}`));
          }
        });
      }
    }
  }
  const figures = summariseSites(records);
  const isCovered = records.every((one) => figures.some(({ rttMs, lossShare, asked }) =>
    rttMs === one.rttMs && lossShare === one.lossShare && asked === one.asked));
  const shortfall = isCovered ? null : 'no run of one distance counts';
  output.line({ msg: 'summary', figures, shortfall, settings: flags },
    ['medians', header, ...figures.map(textOf)].join('\n'));
}

/** Adds the command. */
export function addSitesCommand(program: Command): void {
  program.command('sites')
    .description('Measures how long sites that need not trust each other take to decide.')
    .option('--sites <n>', '4, 7 or 10', (text) => oneOf([4, 7, 10])(text), 4)
    .option('--rtt <list>', 'between any two sites, ms', listOf(milliseconds), [20, 80, 150])
    .option('--loss <list>', 'of packets between any two sites, e.g. 0,1%', listOf(share), [0])
    .option('--seconds <n>', 'that are counted, at each of two sites', seconds, 10)
    .option('--warmup <n>', 'seconds before that', seconds, 2)
    .option('--runs <n>', 'runs of each distance', count, 3)
    .option('--json', 'one JSON line a measurement, the last line sums up', false)
    .option('--out <file>', 'add the JSON lines to this file')
    .addHelpText('after', explained)
    .action(async (flags: SitesFlags) => await benchSites(flags));
}
