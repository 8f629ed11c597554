/** `novacron report …`: capacity, usage, cost and forecasts, as a table, CSV or JSON. */
import type { Command } from 'commander';
import { formatUsd } from '../../../contracts/cloud/cost.ts';
import { bytes, formatBytes, formatMillis } from '../../../contracts/units.ts';
import type { ReportName, ReportOptions, ReportRow } from '../../../client/forecast/reports.ts';
import { csvLine } from '../../../lib/csv.ts';
import type { Context } from '../../context.ts';
import { exitCodes } from '../../exit-codes.ts';
import { printable, table } from '../../output.ts';
import type { CommandResult } from '../../output.ts';

/** A row's field, which is also its header in a CSV; its header in a table; a number's format. */
type Column = readonly [field: string, header: string, format?: Format];
type Format = (value: number, row: ReportRow) => string;

const size = (value: number): string =>
  `${value < 0 ? '-' : ''}${formatBytes(bytes(Math.abs(Math.round(value))))}`;
const rate = (value: number): string => `${size(value)}/s`;
const decimal = (value: number): string => value.toFixed(2);
const measure: Format = (value, row) =>
  (row['measure'] === 'rate' ? rate : row['measure'] === 'memory' ? size : decimal)(value);

const reports: Readonly<Record<ReportName, {
  readonly about: string; readonly columns: readonly Column[]; readonly hasPeriod?: true;
}>> = {
  capacity: { about: 'forecast when each site runs out of memory and disk', hasPeriod: true,
    columns: [['site', 'SITE'], ['resource', 'RESOURCE'], ['hostCount', 'HOSTS'],
      ['usedBytes', 'USED', size], ['capacityBytes', 'OF', size], ['historyHours', 'HOURS SEEN'],
      ['growthBytesPerDay', 'A DAY', size], ['fullAt', 'FULL'], ['fullEarliestAt', 'EARLIEST'],
      ['fullLatestAt', 'LATEST']] },
  usage: { about: 'show what each VM has used on each host', hasPeriod: true,
    columns: [['vm', 'VM'], ['host', 'HOST'], ['hours', 'HOURS', decimal],
      ['vcpuHours', 'VCPU-HOURS', decimal], ['memoryGibHours', 'GIB-HOURS', decimal],
      ['sentBytes', 'SENT', size]] },
  cost: { about: 'show what each VM has cost, and its cost a month', hasPeriod: true,
    columns: [['vm', 'VM'], ['place', 'PLACE'], ['hours', 'HOURS', decimal],
      ['costUsd', 'COST', formatUsd], ['monthlyUsd', 'A MONTH', formatUsd]] },
  paths: { about: 'show the bandwidth forecast of each path',
    columns: [['host', 'FROM'], ['path', 'TO'], ['sampleCount', 'SAMPLES'], ['lastAt', 'LAST'],
      ['horizonS', 'AHEAD', (value) => `${value} s`], ['p10BytesPerSecond', 'P10', rate],
      ['p50BytesPerSecond', 'P50', rate], ['p90BytesPerSecond', 'P90', rate], ['by', 'BY'],
      ['isAnomalous', 'ANOMALY']] },
  anomalies: { about: 'list the paths and hosts that depart from their own past',
    columns: [['host', 'HOST'], ['path', 'PATH TO'], ['measure', 'MEASURE'],
      ['value', 'NOW', measure], ['usual', 'USUAL', measure]] },
  forecasts: { about: 'list the forecasts that decisions used, beside what happened',
    hasPeriod: true,
    columns: [['at', 'TIME'], ['vm', 'VM'], ['host', 'FROM'], ['path', 'TO'],
      ['decision', 'DECISION'], ['by', 'BY'], ['lowMs', 'LOW', formatMillis],
      ['highMs', 'HIGH', formatMillis], ['limitMs', 'LIMIT', formatMillis], ['action', 'ACTION'],
      ['actualMs', 'ACTUAL', formatMillis], ['held', 'HELD']] },
};

function cellText(row: ReportRow, [field, , format]: Column): string {
  const value = row[field] ?? '-';
  if (typeof value === 'boolean') return value ? 'yes' : 'no';
  return typeof value === 'number' && format !== undefined ? format(value, row) : String(value);
}

async function report(
  { client, world }: Context, name: ReportName, { csv, ...options }: ReportOptions & { csv?: true },
): Promise<CommandResult> {
  const { rows, notes } = await client.reports[name](options);
  const { columns } = reports[name];
  const result = { exitCode: exitCodes.ok, fields: { rows, notes } };
  if (csv) {
    for (const note of notes) world.stderr.write(`${printable(note)}\n`);
    const fields = columns.map(([field]) => field);
    return { ...result, lines:
      [fields, ...rows.map((row) => fields.map((field) => row[field] ?? null))].map(csvLine) };
  }
  return { ...result, lines: [
    ...(rows.length === 0 ? ['nothing to report'] : table(columns.map(([, header]) => header),
      rows.map((row) => columns.map((column) => cellText(row, column))))),
    ...notes,
  ] };
}

/** Returns the group, which other reports join. */
export function addReportCommands(program: Command, context: Context): Command {
  const group = program.command('report').description('report on capacity, usage and cost');
  for (const name of Object.keys(reports) as ReportName[]) {
    const command = group.command(name).description(reports[name].about)
      .option('--csv', 'print CSV with unrounded numbers');
    if (reports[name].hasPeriod) {
      command.option('--days <n>', 'the period in UTC days, today included; default: 30');
    }
    context.act(command, (options: ReportOptions) => report(context, name, options));
  }
  return group;
}
