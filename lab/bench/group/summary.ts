/** Medians of the group's benchmark, and what they are beside etcd and the floors. Pure. */
import { medianOfKnown } from '../../../lib/quantile.ts';
import { tableRow } from '../../../lib/table.ts';
import { shown } from '../table.ts';
import type { ContenderName } from './contenders.ts';
import type { LoadSample } from './load.ts';
import type { BusySample, IdleSample } from './many-groups.ts';

/** One line of the results. */
export interface LoadRecord extends LoadSample {
  readonly contender: ContenderName;
  readonly clients: number;
  readonly bytes: number;
  readonly run: number;
}

/** Medians over the runs of one contender under one load. */
export interface LoadFigure extends Omit<LoadRecord, 'run'> {
  readonly runs: number;
  /** Its median time to that of one sync of as many bytes; aim for one client: 3. */
  readonly p50OfDisk: number | null;
  /** Its median time to etcd's under the same load; aim: 1. */
  readonly p50OfEtcd: number | null;
}

const keyOf = (
  { contender, clients, bytes }: Pick<LoadRecord, 'contender' | 'clients' | 'bytes'>,
): string => `${contender} ${clients} ${bytes}`;
const ratio = (own: number, other: number | undefined): number | null =>
  (other === undefined ? null : Number((own / other).toFixed(2)));

/** In the order in which the loads first came. */
export function summariseLoads(records: readonly LoadRecord[]): LoadFigure[] {
  const medians = new Map([...Map.groupBy(records, keyOf)].map(([key, group]) => {
    const median = (name: keyof LoadSample): number =>
      medianOfKnown(group.map((record) => record[name])) ?? 0;
    const [{ contender, clients, bytes }] = group as [LoadRecord];
    return [key, {
      contender, clients, bytes, runs: group.length,
      commitsPerSecond: median('commitsPerSecond'), p50Ms: median('p50Ms'), p99Ms: median('p99Ms'),
      maxMs: Math.max(...group.map(({ maxMs }) => maxMs)),
      cpuMsPerCommit: medianOfKnown(group.map(({ cpuMsPerCommit }) => cpuMsPerCommit)),
    }] as const;
  }));
  return [...medians.values()].map((own) => ({
    ...own,
    p50OfDisk: ratio(own.p50Ms,
      medians.get(keyOf({ contender: 'disk', clients: 1, bytes: own.bytes }))?.p50Ms),
    p50OfEtcd: ratio(own.p50Ms, medians.get(keyOf({ ...own, contender: 'etcd' }))?.p50Ms),
  }));
}

const loadLayout = { widths: [5, 7, 7, 9, 8, 8, 8, 15], right: [1, 2, 3, 4, 5, 6, 7] };

/** Names of the columns of `tellLoad`. */
export const loadHeader = tableRow([
  'what', 'clients', 'bytes', 'commits/s', 'p50 ms', 'p99 ms', 'max ms', 'CPU ms a commit',
], loadLayout);

/** One load as a line for people. */
export const tellLoad = (load: Omit<LoadRecord, 'run'>): string => tableRow([
  load.contender, load.clients, load.bytes, shown(load.commitsPerSecond), shown(load.p50Ms, 3),
  shown(load.p99Ms, 3), shown(load.maxMs, 1), shown(load.cpuMsPerCommit, 3),
], loadLayout);

/** Many groups as lines for people. */
export const tellGroups = (
  groupCount: number, { idle, busy }: {
    readonly idle: IdleSample; readonly busy: readonly BusySample[];
  },
): string => [
  `${groupCount} groups at rest: ${(idle.cpuShare * 100).toFixed(1)} % of a core for each process, `
    + `${Math.round(idle.bytesPerSecond)} bytes/s in all, ${idle.elections} elections`,
  ...busy.map(({ bytes, commitsPerSecond, p50Ms, p99Ms, lostCount, cpuShare }) =>
    `${groupCount} groups, ${bytes} bytes each: ${Math.round(commitsPerSecond)} commits/s in all, `
      + `median ${p50Ms.toFixed(2)} ms, P99 ${p99Ms.toFixed(1)} ms, ${lostCount} lost, `
      + `${(cpuShare * 100).toFixed(0)} % of a core for each process`),
].join('\n');
