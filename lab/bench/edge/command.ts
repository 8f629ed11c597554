/** `npm run bench -- edge`: fleets of edge hosts, without VMs, against one real ledger. */
import type { Command } from 'commander';
import { scriptPath } from '../../../lib/installation.ts';
import { textTable } from '../../../lib/table.ts';
import { loopbackOnly, runCommand } from '../../command.ts';
import { count, listOf, seconds } from '../options.ts';
import { openOutput, tell } from '../surroundings.ts';
import type { FleetRecord, FleetSettings } from './fleet.ts';
import { measureFunctionStart } from './function-start.ts';

const explained = `
Each host is the runner's ledger client with a certificate, a TLS connection and a spool of its own;
all share one process. The path is loopback. Idle traffic counts both directions with all headers,
and leaves out the runner's poll of Temporal. A change is timed from its proposal until the host has
it, while the control worker's watch for failed hosts runs.
In the outage the ledger is killed; "all back" runs from its restart until every host has its
entries, has joined and has reported its spool.
Aims: a change in 100 ms; 20 MB a day; all back in 60 s; the same CPU time for each host;
a function's cold start in 10 ms and 10 MB.`;

const fleetMsMax = 3_600_000;

interface EdgeFlags {
  readonly hosts: number[];
  readonly idle: number;
  readonly outage: number;
  readonly changes: number;
  readonly json: boolean;
  readonly out?: string;
}

async function measureFleet(settings: FleetSettings): Promise<FleetRecord> {
  const line = await runCommand([
    ...loopbackOnly,
    process.execPath, scriptPath('lab/bench/edge/fleet.ts'), JSON.stringify(settings),
  ], { timeoutMs: fleetMsMax });
  return JSON.parse(line, (_, value: unknown) =>
    (typeof value === 'number' ? Math.round(value * 10) / 10 : value)) as FleetRecord;
}

const textOf = (record: object): string =>
  textTable(Object.entries(record).map(([name, value]) => [name, String(value)])).join('\n');

async function benchEdge(flags: EdgeFlags): Promise<void> {
  const output = openOutput(flags);
  const { idle: idleSeconds, outage: outageSeconds, changes } = flags;
  const fleets: FleetRecord[] = [];
  for (const hosts of flags.hosts) {
    tell(`${hosts} hosts: ${idleSeconds} s idle, ${changes} changes, ${outageSeconds} s outage`);
    const record = await measureFleet({ hosts, idleSeconds, outageSeconds, changes });
    fleets.push(record);
    output.line(record, `${textOf(record)}\n`);
  }
  const cpuOf = (record?: FleetRecord): number => record?.ledgerCpuSecondsPerHostDay ?? NaN;
  const ratio = cpuOf(fleets.at(-1)) / cpuOf(fleets[0]);
  const figures = {
    cpuPerHostRatio: Math.round(ratio * 100) / 100, ...await measureFunctionStart() };
  output.line({ msg: 'summary', fleets, ...figures, settings: flags }, textOf(figures));
}

/** Adds the command. */
export function addEdgeCommand(program: Command): void {
  program.command('edge')
    .description('Measures what edge hosts cost the ledger and their links, and how they return.')
    .option('--hosts <list>', 'sizes of the fleets', listOf(count), [100, 1_000])
    .option('--idle <n>', 'seconds in which idle traffic is counted', seconds, 60)
    .option('--outage <n>', 'seconds for which the ledger is down', seconds, 40)
    .option('--changes <n>', 'commands whose delivery is timed', count, 200)
    .option('--json', 'one JSON line a fleet, the last line sums up', false)
    .option('--out <file>', 'add the JSON lines to this file')
    .addHelpText('after', explained)
    .action(async (flags: EdgeFlags) => await benchEdge(flags));
}
