/** `npm run bench -- migrate`: moves of one guest by each engine in turn. */
import { InvalidArgumentError } from 'commander';
import type { Command } from 'commander';
import { defaultVerification, verificationModes } from '../../contracts/migration/verification.ts';
import type { VerificationMode } from '../../contracts/migration/verification.ts';
import { defaultPolicy } from '../../contracts/migration.ts';
import { parseBytes } from '../../contracts/units.ts';
import { withDebian } from './debian-system.ts';
import type { DebianKind } from './debian-system.ts';
import { engineNames, isEngineName } from './engine.ts';
import type { EngineName, GuestOrder } from './engine.ts';
import { defaultMultifdChannelCount, multifdChannelCounts } from './engines/qemu.ts';
import { keepSeries } from './kept-series.ts';
import { shapeLink, withLink } from './link/shape.ts';
import type { LinkFlags } from './link/shape.ts';
import { runSeries } from './migrate-series.ts';
import type { SeriesOptions } from './migrate-series.ts';
import {
  count, finiteOrNull, listOf, milliseconds, oneOf, rate, seconds, size, withSurroundings,
} from './options.ts';
import { summariseRuns } from './summary.ts';
import { inLab, openOutput, raiseCluster, reportLogs } from './surroundings.ts';
import { runHeader, tellRun, tellSummary } from './table.ts';

const figuresExplained = `
Figures, the same for every engine:
  wholeMs          from the request until the engine is done: with the start of the target's VMM
                   and the end of the source's. direct: the whole workflow, verification included;
                   details.steps has the times of its activities. libvirt-tls: all of virsh migrate
  wholePartsMs     its parts, which sum to it: setupMs until the transfer starts, copyMs until the
                   source's STOP event, downtimeMs, and completionMs from RESUME on
  serviceMs        from the request until the guest answers from the target
  totalMs          the transfer. QEMU: its MIGRATION setup event, caused by \`migrate\`, until both
                   ends said completed. direct: the session's start in the source's runner until the
                   hand-over is closed there; when pages followed later (post-copy), until the move
                   was settled. The target's VMM is up before, for both.
  totalPartsMs     its parts, which sum to it, cut at the same events:
    connectMs      QEMU: setup to active, plain TCP. direct: TCP, the TLS handshakes of peer link
                   and lanes
    diskMs         direct: disks brought in sync; QEMU: 0
    memoryMs       until the source's STOP event
    downtimeMs     STOP to RESUME
    closingMs      RESUME until completed at both ends, a post-copy's late pages included
  downtimeMs       from the source's STOP event to the target's RESUME event, by the VMMs' own
                   stamps on one clock, read from a QMP socket of the benchmark's own
  outsideGapMsMax  longest time between two ICMP echoes of the guest (asked every 2 ms from
                   another network namespace) around the move
  redisGapMsMax    longest time between two acknowledged writes on one TCP connection, with what
                   TCP's timers add
  restingGapMsP99  99th percentile of the echo gap before the move: the noise of the machine
  wireBytes        counted by the kernel on the migration interface, both ways, headers included
  cpuSeconds       of the engine's own processes in both hosts during wholeMs: VMMs with the guest's
                   work (guestCpuSeconds of it, where the VMM names its threads) and the start of
                   the target's, for direct also runners and guards
  controlCpuSeconds  meanwhile of Temporal, ledger and control worker: a cost of direct only, they
                   idle beside a peer
  othersCpuSeconds what else ran in the hosts meanwhile: for a peer the product's idle runners and
                   its idle guest
A run whose guest does not verify (boot id, counter, self-check of every page, acknowledged writes,
the TCP connection) counts as failed and is shown; so is a run that could not be made. Medians are
over verified runs only. With --rtt or --loss the link is emulated packet by packet, which is honest
to 500 Mbit/s: a run in which the emulator's own counters show that it was late (over 1 % of packets
more than 1 ms, or 0.5 ms on average) has outcome link-late, whatever the engine, and counts for
nothing. multifdChannels in details says how many channels a multifd peer had; predicted is what
the move itself foresaw at its start, planned what \`migrate --plan\` had said just before it.`;

interface MigrateFlags extends LinkFlags {
  readonly memory: number;
  readonly data: number;
  readonly compressible: boolean;
  readonly debian?: DebianKind;
  readonly dirtyRate: number;
  readonly workingSet: number;
  readonly order: 'random' | 'sequential';
  readonly pages: 'full' | 'partial';
  readonly vcpus: number;
  readonly runs: number;
  readonly engines: EngineName[];
  readonly multifdChannels: number;
  readonly limit: number;
  readonly fresh: boolean;
  readonly plan: boolean;
  readonly postCopy: 'never' | 'when-needed';
  readonly downtimeBudget: number;
  readonly exactness: VerificationMode;
  readonly lanes: number;
  readonly ledgerMembers: number;
  readonly qemu: string;
  readonly guest: string;
  readonly json: boolean;
  readonly out?: string;
  readonly keep: boolean;
}

/** libvirt is installed only for a series that names it. */
const defaultEngines = engineNames.filter((name) => name !== 'libvirt-tls');

const engineName = (text: string): EngineName => {
  if (isEngineName(text)) return text;
  throw new InvalidArgumentError(`engines are ${engineNames.join(', ')}`);
};

const seriesOf = (flags: MigrateFlags): SeriesOptions => ({
  engines: flags.engines, runs: flags.runs, memoryBytes: flags.memory, vcpuCount: flags.vcpus,
  dataBytes: flags.data, compressible: flags.compressible, debian: flags.debian,
  load: {
    dirtyBytesPerSecond: finiteOrNull(flags.dirtyRate),
    workingSetBytes: flags.workingSet, order: flags.order, pages: flags.pages,
  },
  limitMs: flags.limit * 1000, freshGuests: flags.fresh,
  multifdChannelCount: flags.multifdChannels, asksPlan: flags.plan,
});

async function benchMigrate(flags: MigrateFlags): Promise<void> {
  const output = openOutput(flags);
  await inLab(flags, async (surroundings) => {
    const cluster = flags.engines.includes('direct') ? await raiseCluster(surroundings, {
      postCopy: flags.postCopy, downtimeBudgetMs: flags.downtimeBudget,
      exactness: flags.exactness, laneCount: flags.lanes,
    }, { ledgerCount: flags.ledgerMembers }) : null;
    try {
      const link = await shapeLink(surroundings.lab, flags);
      if (!flags.json) surroundings.tell(runHeader);
      const makeDirect = cluster === null ? null : (guest: GuestOrder) => cluster.engine(guest);
      const place = { ...surroundings, makeDirect, link };
      const records = await runSeries(seriesOf(flags), place, (record) => {
        output.line(record, tellRun(record));
        if (!record.guestVerified) reportLogs(surroundings);
      });
      const summary = summariseRuns(records);
      output.line({ ...summary, settings: flags }, tellSummary(summary));
      if (flags.keep) keepSeries(process.argv.slice(2), records);
      const isBad = records.some(({ engine, guestVerified, outcome }) =>
        engine === 'direct' && !guestVerified && outcome !== 'link-late');
      if (isBad) process.exitCode = 1;
    } finally {
      await cluster?.close();
    }
  });
}

/** Adds the command. */
export function addMigrateCommand(program: Command): void {
  withSurroundings(withLink(withDebian(program.command('migrate'))
    .description('Moves a guest to and fro between two hosts, engines taking turns.')
    .option('--memory <size>', 'memory of the guest', size, parseBytes('1GiB'))
    .option('--data <size>', 'resident data, written once', size, parseBytes('200MB'))
    .option('--compressible', 'make that data compressible', false)
    .option('--dirty-rate <rate>', 'bytes that the guest rewrites a second, or max', rate,
      parseBytes('200MB'))
    .option('--working-set <size>', 'memory that it rewrites', size, parseBytes('128MiB'))
    .option('--order <order>', 'random or sequential', oneOf(['random', 'sequential']), 'random')
    .option('--pages <share>', 'full or partial', oneOf(['full', 'partial']), 'full')
    .option('--vcpus <n>', 'vCPUs of the guest', count, 2)
    .option('--runs <n>', 'runs of each engine', count, 3)
    .option('--engines <list>', `of ${engineNames.join(',')}`, listOf(engineName), defaultEngines)
    .option('--multifd-channels <n>', `of the multifd peers: ${multifdChannelCounts.join(', ')}`,
      oneOf(multifdChannelCounts), defaultMultifdChannelCount)
    .option('--limit <seconds>', 'longest a move may take', seconds, 120)
    .option('--fresh', 'boot a new guest for every run', false)
    .option('--plan', 'direct: ask before each move what it would be like (details.planned)', false)
    .option('--post-copy <consent>', 'direct: never or when-needed',
      oneOf(['never', 'when-needed']), 'when-needed')
    .option('--downtime-budget <ms>', 'direct: blackout to aim at', milliseconds, 100)
    .option('--exactness <when>', 'direct: before-resume, after-resume or off',
      oneOf(verificationModes), defaultVerification)
    .option('--lanes <n>', 'direct: lanes for memory', count, defaultPolicy.laneCount)
    .option('--ledger-members <n>', 'direct: of the group that keeps the ledger', count, 1)
    .option('--keep', 'add the series to docs/measurements/moves.md', false)))
    .addHelpText('after', figuresExplained)
    .action(async (flags: MigrateFlags) => await benchMigrate(flags));
}
