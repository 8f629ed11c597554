/** `npm run bench -- link`: how much of a link lanes fill, beside iperf3 with as many streams. */
import { loadavg } from 'node:os';
import { Option } from 'commander';
import type { Command } from 'commander';
import { pathModes } from '../../../contracts/migration/path-mode.ts';
import type { PathMode } from '../../../contracts/migration/path-mode.ts';
import { formatBytes } from '../../../contracts/units.ts';
import { tableRow } from '../../../lib/table.ts';
import type { Lab } from '../../lab.ts';
import { buildExample } from '../../rust-example.ts';
import { keepLink, linkTable } from './kept-links.ts';
import { originOf } from '../kept-series.ts';
import { rateOf, shapeLink, withLink } from './shape.ts';
import type { LinkFlags } from './shape.ts';
import { fillLink, linkContenders, missingFor, sampleOfJobs } from './series.ts';
import type { LinkContender, LinkFill } from './series.ts';
import { nameOf, summariseLink } from './summary.ts';
import type { LinkRecord } from './summary.ts';
import { count, listOf, oneOf, seconds, share, withSurroundings } from '../options.ts';
import { openOutput, tell, withLab } from '../surroundings.ts';

const explained = `
Payload bytes that arrived over --seconds, after --warmup:
  tls      lanes as moves use them: TLS 1.3, both certificates
  quic     the same over QUIC
  plain    the same program in the clear; the product has no such lanes
  openssl  its own s_client and s_server, a pair a lane, with the same cipher
  iperf3   with as many streams (Debian's package; left out, and said so, where it is missing)
  iperf3-zerocopy  the same by sendfile: the most that sending without a copy could save
--control is the congestion control of plain and iperf3: Debian and Ubuntu ship cubic. Lanes choose
theirs by the path, and how many connections they take; --connections gives each so many.
CPU is that of both ends. connections: how many the lanes had most of the time, why, and when they
first had them. loss, jitter seen: what they measured of the path. foreground: round trips of small
datagrams beside them. Jain: (sum of the jobs' rates)² / (jobs × sum of their squares); 1 is fair.
A run in which the link emulator was late does not count (distrust says why); a contender that has
no others is shown with those, and marked.`;

interface GoodputFlags extends LinkFlags {
  readonly contenders: LinkContender[];
  readonly lanes: number[];
  readonly seconds: number;
  readonly warmup: number;
  readonly runs: number;
  readonly control?: string;
  readonly connections: (number | null)[];
  readonly jobs: number;
  readonly share?: number;
  readonly mode?: PathMode;
  readonly loopback?: boolean;
  readonly keep: boolean;
  readonly json: boolean;
  readonly out?: string;
}

const textOf = (record: LinkRecord): string => tableRow([
  nameOf(record), `${formatBytes(Math.round(record.bytesPerSecond))}/s`,
  `${record.cpuSecondsPerGigabyte.toFixed(2)} CPU s a GB`,
  record.distrust === null ? '' : `(${record.distrust})`,
], { widths: [24, 11], right: [1] });

/** The turns of one run; says who is left out. */
function fillsOf(lab: Lab, flags: GoodputFlags): LinkFill[] {
  const contenders = flags.contenders.filter((contender) => {
    const missing = contender === 'openssl' && flags.jobs > 1
      ? 'it runs as one job only' : missingFor(contender);
    if (missing !== null) tell(`${contender} is left out: ${missing}`);
    return missing === null;
  });
  const far = lab.host(flags.loopback === true ? 1 : 2);
  const common = {
    near: lab.host(1).namespace, far: far.namespace, address: far.migrationAddress,
    seconds: flags.seconds, warmupSeconds: flags.warmup, control: flags.control ?? null,
    share: flags.share ?? null, mode: flags.mode ?? null,
  };
  return flags.lanes.flatMap((lanes) => contenders.flatMap((contender) =>
    (contender === 'tls' ? flags.connections : [null])
      .map((connections) => ({ ...common, contender, lanes, connections }))));
}

async function benchLink(flags: GoodputFlags): Promise<void> {
  const output = openOutput(flags);
  const origin = originOf(process.argv.slice(2));
  tell('building the program that opens lanes');
  // Asked for as the tests are, so that nothing is compiled twice (native/release.mjs).
  const program = await buildExample('link_goodput', ['--workspace']);
  await withLab(2, async (lab, interrupted) => {
    const fills = fillsOf(lab, flags);
    const link = await shapeLink(lab, flags);
    const records: LinkRecord[] = [];
    for (let run = 1; run <= flags.runs; run += 1) {
      for (const fill of fills) {
        interrupted.throwIfAborted();
        await link?.begin();
        const jobs = await Promise.all(
          Array.from({ length: flags.jobs }, (_, job) => fillLink(lab, program, fill, job)));
        const distrust = (await link?.end())?.distrust ?? null;
        const { contender, lanes, connections } = fill;
        const record = { contender, lanes, connections, run, ...sampleOfJobs(jobs), distrust };
        records.push(record);
        output.line(record, textOf(record));
      }
    }
    const figures = summariseLink(records);
    const series = {
      ...origin, figures, linkBytesPerSecond: rateOf(flags), load: Math.round(loadavg()[0] ?? 0),
      lateRuns: records.filter(({ distrust }) => distrust !== null).length,
    };
    output.line({ msg: 'summary', figures, settings: flags }, linkTable(series).join('\n'));
    if (flags.keep) keepLink(series);
  });
}

/** Adds the command. */
export function addLinkCommand(program: Command): void {
  withSurroundings(withLink(program.command('link')
    .description('Fills the migration link with lanes, and with iperf3 in turns.')
    .option('--contenders <list>', `of ${linkContenders.join(',')}`,
      listOf(oneOf(linkContenders)), ['tls', 'plain', 'openssl', 'iperf3'])
    .option('--lanes <list>', 'lanes beside each other, e.g. 1,2,8', listOf(count), [2])
    .option('--seconds <n>', 'that are counted', seconds, 30)
    .option('--warmup <n>', 'seconds before that', seconds, 5)
    .option('--runs <n>', 'runs of each', count, 3)
    .option('--control <name>', 'congestion control of plain and iperf3: cubic, bbr, reno',
      oneOf(['cubic', 'bbr', 'reno']))
    .addOption(new Option('--connections <list>', 'tls: connections of each lane, e.g. auto,1,8')
      .argParser(listOf((text) => (text === 'auto' ? null : count(text)))).default([null], 'auto'))
    .option('--share <share>', 'tls: part of the path that they may take, e.g. 50%', share)
    .option('--mode <kind>', `tls: one of ${pathModes.join(', ')}, by hand`, oneOf(pathModes))
    .option('--jobs <n>', 'equal jobs at once, each a process with its own lanes', count, 1)
    .addOption(new Option('--loopback', 'both ends on one host, instead of over a veth pair')
      .conflicts(['rate', 'flowRate', 'rtt', 'loss', 'trace', 'bbr']))
    .option('--keep', 'add the series to docs/measurements/links.md', false)))
    .addHelpText('after', explained)
    .action(async (flags: GoodputFlags) => await benchLink(flags));
}
