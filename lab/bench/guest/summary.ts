/** The records of the guest benchmark, their medians, and their lines for people. Pure. */
import { formatBytes } from '../../../contracts/units.ts';
import { tableRow } from '../../../lib/table.ts';
import { spreadOf } from '../summary.ts';
import type { FigureSummary } from '../summary.ts';
import { ratio, shown } from '../table.ts';
import type { GuestPages } from './huge-pages.ts';

const speedNames = ['memoryPagesPerSecond', 'diskBytesPerSecond', 'networkBytesPerSecond'] as const;
const figureNames = [...speedNames, 'hugePageShare'] as const;
type Figure = (typeof figureNames)[number];
export type Speeds = Readonly<Record<(typeof speedNames)[number], number>>;

export const guestEngines = ['direct', 'qemu'] as const;
export type GuestEngine = (typeof guestEngines)[number];

export interface GuestRecord extends Speeds, GuestPages {
  readonly engine: GuestEngine;
  readonly run: number;
}

export interface GuestSummary {
  readonly msg: 'summary';
  readonly engines: Readonly<Record<GuestEngine, Readonly<Record<Figure, FigureSummary>>>>;
  /** direct's median over plain QEMU's; above 1 is better. */
  readonly ratios: Speeds;
}

const byName = <Name extends string, Value>(
  names: readonly Name[], valueOf: (name: Name) => Value,
): Record<Name, Value> =>
  Object.fromEntries(names.map((name) => [name, valueOf(name)])) as Record<Name, Value>;

export function summariseGuests(records: readonly GuestRecord[]): GuestSummary {
  const engines = byName(guestEngines, (engine) => {
    const own = records.filter((record) => record.engine === engine);
    return byName(figureNames, (name) => spreadOf(own.map((record) => record[name])));
  });
  const { direct, qemu } = engines;
  const ratios = byName(speedNames, (name) => ratio(direct[name].median, qemu[name].median));
  return { msg: 'summary', engines, ratios };
}

const layout = { widths: [6, 6, 14, 11, 11, 10], right: [1, 2, 3, 4, 5] };

export const guestHeader =
  tableRow(['engine', 'run', 'memory pages/s', 'disk/s', 'network/s', 'huge pages'], layout);

export const tellGuest = (
  row: Readonly<Record<Figure, number> & { engine: GuestEngine; run: number | string }>,
): string => tableRow([
  row.engine, row.run, shown(row.memoryPagesPerSecond), formatBytes(row.diskBytesPerSecond),
  formatBytes(row.networkBytesPerSecond), `${shown(row.hugePageShare * 100)} %`,
], layout);

export const tellGuestSummary = ({ engines, ratios }: GuestSummary): string => [
  ...guestEngines.map((engine) => tellGuest(
    { engine, run: 'median', ...byName(figureNames, (name) => engines[engine][name].median) })),
  tableRow(['ratio', '', ...speedNames.map((name) => shown(ratios[name], 3))], layout),
].join('\n');
