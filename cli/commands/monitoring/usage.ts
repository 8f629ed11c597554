/** `novacron vm usage` and `novacron host usage`. */
import { getHostUsage, getVmUsage } from '../../../client/operations/monitoring.ts';
import { figuresOf, graphs, staysOf } from '../../../contracts/monitoring/graphs.ts';
import type { Measure, UsageSeries } from '../../../contracts/monitoring/usage.ts';
import type { Context } from '../../context.ts';
import { done, table, type CommandResult } from '../../output.ts';

const [bars, gap] = ['▁▂▃▄▅▆▇█', '·'];
const barCountMax = 31;

/** Each bar shows the highest of its steps. */
function sparkline({ steps }: UsageSeries, measure: Measure): string {
  const width = Math.ceil(steps.length / barCountMax);
  const peaks = [...Map.groupBy(steps, (_, index) => Math.floor(index / width)).values()]
    .map((group) => Math.max(...group.flatMap((step) => step[measure] ?? [])));
  const top = Math.max(...peaks) || 1;
  return peaks.map((peak) => bars[Math.round(peak / top * (bars.length - 1))] ?? gap).join('');
}

function print(series: UsageSeries, of: keyof typeof graphs, range = 'hour'): CommandResult {
  const rows = graphs[of].flatMap(({ title, unit, lines }) => lines.flatMap(([label, measure]) => {
    const figures = figuresOf(series.steps, measure, unit);
    return figures === null ? [] : [[`${title} ${label}`, ...figures, sparkline(series, measure)]];
  }));
  const hosts = [...new Set(staysOf(series.steps).map(({ host }) => host))];
  return done(series,
    ...rows.length === 0 ? [`nothing was measured in the last ${range}`]
      : table(['MEASURE', 'LAST', 'MEAN', 'HIGHEST', `THE LAST ${range.toUpperCase()}`], rows),
    ...hosts.length > 1 ? [`measured on ${hosts.join(', ')}`] : [],
    ...series.notes.map((note) => `a part may be missing: ${note}`));
}

export function addUsageCommands({ offer }: Context): void {
  offer(getVmUsage, (series, { range }) => print(series, 'vm', range));
  offer(getHostUsage, (series, { range }) => print(series, 'host', range));
}
